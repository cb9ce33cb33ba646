//! Generates JSON documents from the schemas of the OpenAPI document.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

/// A field name and a value that no release has.
pub(crate) const UNKNOWN: &str = "from_the_future";

/// A document that is valid except for one unknown field or value.
pub(crate) struct Sample {
    /// The path of the object or enum that has the unknown part.
    pub(crate) place: String,
    pub(crate) json: Value,
    /// The document without the unknown field; `None` if a value is unknown.
    pub(crate) known: Option<Value>,
}

/// Returns the named schemas of all request bodies.
pub(crate) fn requests() -> BTreeMap<&'static str, &'static Value> {
    bodies(operations().map(|operation| &operation["requestBody"]))
}

/// Returns the named schemas of all response bodies and items of streams.
pub(crate) fn responses() -> BTreeMap<&'static str, &'static Value> {
    bodies(operations().flat_map(|operation| values(&operation["responses"])))
}

/// Returns the schema with this name.
pub(crate) fn named(name: &str) -> &'static Value {
    &ferry_api::openapi::document()["components"]["schemas"][name]
}

/// Returns a valid document with all fields.
pub(crate) fn full(schema: &Value) -> Value {
    valid(schema, true)
}

/// Returns a valid document with only the required fields.
pub(crate) fn minimal(schema: &Value) -> Value {
    valid(schema, false)
}

/// Returns a sample for each object and several for each enum, at any depth of `schema`.
pub(crate) fn with_unknown_parts(schema: &Value, place: &str) -> Vec<Sample> {
    let schema = resolve(schema);
    let unknown_value = |json| Sample { place: format!("{place} = {json}"), json, known: None };
    let mut samples = Vec::new();
    if schema["enum"].is_array() {
        samples.push(unknown_value(json!(UNKNOWN)));
    }
    if schema.get("x-fallback").is_some() {
        samples.push(unknown_value(json!({ UNKNOWN: 1 })));
    }
    samples.extend(choices(schema).flat_map(|choice| with_unknown_parts(choice, place)));
    if let Some(item) = schema.get("items") {
        let items = with_unknown_parts(item, &format!("{place}[]"));
        samples.extend(items.into_iter().map(|sample| sample.within(|item| json!([item]))));
    }
    if let Some(fields) = schema["properties"].as_object() {
        let whole = full(schema);
        let with = |name: &str, value: Value| {
            let mut whole = whole.clone();
            whole[name] = value;
            whole
        };
        let json = with(UNKNOWN, json!({ "state": [UNKNOWN] }));
        samples.push(Sample { place: place.to_owned(), json, known: Some(whole.clone()) });
        for (name, field) in fields {
            let parts = with_unknown_parts(field, &format!("{place}.{name}"));
            samples.extend(parts.into_iter().map(|sample| sample.within(|part| with(name, part))));
        }
    }
    samples
}

impl Sample {
    fn within(self, outer: impl Fn(Value) -> Value) -> Self {
        Self { json: outer(self.json), known: self.known.map(&outer), ..self }
    }
}

fn valid(schema: &Value, has_optional_fields: bool) -> Value {
    let schema = resolve(schema);
    let given = [&schema["const"], &schema["enum"][0], &schema["examples"][0]];
    if let Some(value) = given.into_iter().find(|value| !value.is_null()) {
        return value.clone();
    }
    if let Some(choice) = choices(schema).next() {
        return valid(choice, has_optional_fields);
    }
    let kind = schema["type"].as_array().map_or(&schema["type"], |kinds| &kinds[0]);
    match kind.as_str() {
        Some("object") => {
            let required = schema["required"].as_array().cloned().unwrap_or_default();
            let fields = schema["properties"].as_object().into_iter().flatten();
            let fields =
                fields.filter(|(name, _)| has_optional_fields || required.contains(&json!(name)));
            let fields =
                fields.map(|(name, field)| (name.clone(), valid(field, has_optional_fields)));
            let mut fields: Map<_, _> = fields.collect();
            if schema["additionalProperties"].is_object() {
                fields.insert("any".into(), full(&schema["additionalProperties"]));
            }
            fields.into()
        }
        Some("array") => json!([valid(&schema["items"], has_optional_fields)]),
        Some("string") if schema["format"] == "date-time" => json!("2026-01-31T12:00:00.000Z"),
        Some("string") => json!("text"),
        Some("boolean") => json!(true),
        Some(_) => json!(1),
        None => json!({ "any": "JSON value" }),
    }
}

fn operations() -> impl Iterator<Item = &'static Value> {
    values(&ferry_api::openapi::document()["paths"]).flat_map(values)
}

fn bodies(
    messages: impl Iterator<Item = &'static Value>,
) -> BTreeMap<&'static str, &'static Value> {
    let schemas = messages.flat_map(|message| values(&message["content"]));
    let schemas = schemas.map(|content| &content["schema"]);
    let schemas = schemas.map(|schema| schema.get("contentSchema").unwrap_or(schema));
    let schemas = schemas.flat_map(|schema| choices(schema).chain([schema]));
    schemas.filter_map(name).map(|name| (name, named(name))).collect()
}

fn name(reference: &Value) -> Option<&str> {
    reference["$ref"].as_str()?.rsplit('/').next()
}

fn resolve(schema: &Value) -> &Value {
    name(schema).map_or(schema, |name| named(name))
}

fn choices(schema: &Value) -> impl Iterator<Item = &Value> {
    schema["oneOf"].as_array().or(schema["anyOf"].as_array()).into_iter().flatten()
}

fn values(object: &Value) -> impl Iterator<Item = &Value> {
    object.as_object().into_iter().flat_map(Map::values)
}
