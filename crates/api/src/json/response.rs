//! Reads responses of newer nodes.
//!
//! Some types are parts of both requests and responses, and their `Deserialize` is strict because
//! of the requests. Public enums cannot get a variant for unknown values, because programs match
//! them exhaustively. So a response that cannot be parsed is reduced to the part that its schema
//! describes, and parsed again. The schema of an enum names its fallback in `x-fallback`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

const FALLBACK: &str = "x-fallback";

/// The fields of an object. Their values stay text, so that payloads are not changed.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Parses the body of a response, which may come from a newer node. An empty body is read as
/// `null`.
///
/// Unknown fields are ignored. An unknown value of an enum is read as a fallback that claims
/// neither success nor an end: for example, a task is [`Blocked`](crate::TaskState::Blocked) and a
/// workflow is [`Running`](crate::WorkflowState::Running). `docs/reference/api/README.md` lists all
/// fallbacks.
///
/// # Errors
/// If the body is not JSON, a required field is missing, or a known field has another type.
pub fn read_response<T: DeserializeOwned + JsonSchema>(body: &[u8]) -> serde_json::Result<T> {
    let body = if body.is_empty() { b"null" } else { body };
    serde_json::from_slice(body).or_else(|_| {
        let root = schema_of::<T>();
        let known = Reducer { root: &root }.reduce(serde_json::from_slice(body)?, &root);
        serde_json::from_str(&known)
    })
}

/// Returns the schema of a type, which is generated on first use.
fn schema_of<T: JsonSchema>() -> Arc<Value> {
    static SCHEMAS: Mutex<BTreeMap<Cow<'static, str>, Arc<Value>>> = Mutex::new(BTreeMap::new());
    let generate = || Arc::new(SchemaGenerator::default().into_root_schema_for::<T>().to_value());
    // No panic can leave the map in an invalid state.
    let mut schemas = SCHEMAS.lock().unwrap_or_else(PoisonError::into_inner);
    schemas.entry(T::schema_id()).or_insert_with(generate).clone()
}

struct Reducer<'s> {
    /// The schema of the whole response, with the definitions that its parts refer to.
    root: &'s Value,
}

impl<'s> Reducer<'s> {
    /// Returns `json` without unknown fields, and with fallbacks in place of unknown values. Other
    /// differences from the schema stay, so that the parser reports them.
    fn reduce(&self, json: &RawValue, schema: &'s Value) -> String {
        let (text, schema) = (json.get(), self.resolve(schema));
        // A route that returns nothing may return a body in a later release.
        if text == "null" || schema["type"] == "null" {
            return "null".to_owned();
        }
        if let Some(fallback) = schema.get(FALLBACK)
            && !self.is_known(json, schema)
        {
            return fallback.to_string();
        }
        if let Some(choices) = choices(schema) {
            let is_possible = |choice: &&'s Value| {
                self.is_known(json, choice) || self.resolve(choice).get(FALLBACK).is_some()
            };
            let choice = choices.iter().find(is_possible);
            return choice.map_or_else(|| text.to_owned(), |choice| self.reduce(json, choice));
        }
        if let Some(item) = schema.get("items")
            && let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text)
        {
            let items: Vec<_> = items.into_iter().map(|json| self.reduce(json, item)).collect();
            return format!("[{}]", items.join(","));
        }
        if has_type(schema, "object")
            && let Ok(fields) = serde_json::from_str(text)
        {
            return self.reduce_object(fields, schema);
        }
        text.to_owned()
    }

    fn reduce_object(&self, fields: Fields<'_>, schema: &'s Value) -> String {
        // A map, such as the labels of a task, has one schema for all its values.
        let any_field = schema.get("additionalProperties").filter(|schema| **schema != false);
        let reduce_field = |(name, json): (String, &RawValue)| {
            let schema = schema["properties"].get(&name).or(any_field)?;
            Some(format!("{}:{}", json!(name), self.reduce(json, schema)))
        };
        let known: Vec<_> = fields.into_iter().filter_map(reduce_field).collect();
        format!("{{{}}}", known.join(","))
    }

    /// Returns true if `json` has the type, one of the values and the required fields of `schema`.
    /// Does not examine nested values.
    fn is_known(&self, json: &RawValue, schema: &'s Value) -> bool {
        let (text, schema) = (json.get(), self.resolve(schema));
        if let Some(choices) = choices(schema) {
            return choices.iter().any(|choice| self.is_known(json, choice));
        }
        let word = schema.get("const").map(std::slice::from_ref);
        if let Some(words) = word.or(schema["enum"].as_array().map(Vec::as_slice)) {
            return serde_json::from_str(text).is_ok_and(|word| words.contains(&word));
        }
        match text.as_bytes().first() {
            Some(b'{') => has_type(schema, "object") && has_required_fields(text, schema),
            Some(b'[') => has_type(schema, "array"),
            Some(b'"') => has_type(schema, "string"),
            Some(b't' | b'f') => has_type(schema, "boolean"),
            Some(b'n') => has_type(schema, "null"),
            _ => has_type(schema, "integer") || has_type(schema, "number"),
        }
    }

    fn resolve(&self, schema: &'s Value) -> &'s Value {
        let pointer = schema["$ref"].as_str().and_then(|reference| reference.strip_prefix('#'));
        pointer.and_then(|pointer| self.root.pointer(pointer)).unwrap_or(schema)
    }
}

fn choices(schema: &Value) -> Option<&Vec<Value>> {
    schema["oneOf"].as_array().or(schema["anyOf"].as_array())
}

fn has_type(schema: &Value, name: &str) -> bool {
    let types = &schema["type"];
    types == name || types.as_array().is_some_and(|types| types.iter().any(|kind| kind == name))
}

fn has_required_fields(object: &str, schema: &Value) -> bool {
    let mut required = schema["required"].as_array().into_iter().flatten();
    serde_json::from_str::<Fields<'_>>(object).is_ok_and(|fields| {
        required.all(|name| name.as_str().is_some_and(|name| fields.contains_key(name)))
    })
}
