//! Describes schemas. Each named schema is defined on one page, and the others link to it.

use ferry_pages::{Page, anchor, grouped};
use serde_json::Value;

use crate::resources::RESOURCES;
use crate::{OVERVIEW, components, fields, items, join, operation, referred, text};

/// The table of errors defines this schema.
pub(crate) const CODES: &str = "ProblemCode";

/// The schemas as one page shows them.
pub(crate) struct Schemas {
    file: &'static str,
    /// All names, each with the file that defines it.
    homes: Vec<(&'static str, &'static str)>,
}

impl Schemas {
    pub(crate) fn on(file: &'static str) -> Self {
        let mut homes = vec![("Problem", OVERVIEW), (CODES, OVERVIEW), ("Consistency", OVERVIEW)];
        for resource in RESOURCES {
            for operation in resource.routes.iter().map(operation) {
                for part in ["requestBody", "responses", "parameters"] {
                    collect(&operation[part], resource.file, &mut homes);
                }
            }
        }
        let defined = fields(&components()["schemas"]).count();
        assert_eq!(homes.len(), defined, "every schema must be on a page");
        Self { file, homes }
    }

    /// Adds the definitions that belong on this page.
    pub(crate) fn define(&self, page: &mut Page) {
        let own = self.homes.iter().filter(|(name, file)| *file == self.file && *name != CODES);
        let mut names: Vec<&str> = own.map(|(name, _)| *name).collect();
        names.sort_unstable();
        if !names.is_empty() {
            page.text("## Schemas");
        }
        for name in names {
            let schema = &components()["schemas"][name];
            let description = text(&schema["description"]);
            page.text(&format!("### {name}\n\n{description}"));
            let has_listed_words = schema["enum"].is_array() && description.contains("\n- `");
            if schema["properties"].is_object() {
                page.table(["field", "type", "description"], self.field_rows(schema));
            } else if !has_listed_words {
                page.text(&format!("Type: {}", self.describe(schema)));
            }
        }
    }

    /// Describes a type in a few words: its name, its range, or its variants.
    pub(crate) fn describe(&self, schema: &Value) -> String {
        if let Some(name) = referred(schema) {
            return self.link(name);
        }
        if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
            let choices = choices.iter().filter(|choice| choice["type"] != "null");
            return join(choices.map(|choice| self.describe(choice)), " or ");
        }
        if !schema["const"].is_null() {
            return format!("`{}`", schema["const"]);
        }
        if schema["enum"].is_array() {
            return join(items(&schema["enum"]).map(|word| format!("`{word}`")), " or ");
        }
        if schema["properties"].is_object() {
            let field = |(name, schema)| format!("`{name}`: {}", self.describe(schema));
            return format!("object with {}", join(fields(&schema["properties"]).map(field), ", "));
        }
        let kind = text(items(&schema["type"]).next().unwrap_or(&schema["type"]));
        let name = match kind {
            "" => "any JSON value".to_owned(),
            "array" => format!("array of {}", self.describe(&schema["items"])),
            "string" if schema["format"] == "date-time" => "time".to_owned(),
            "string" if !schema["contentSchema"].is_null() => {
                self.describe(&schema["contentSchema"])
            }
            kind => kind.to_owned(),
        };
        name + &range(kind, schema)
    }

    /// Returns a row for each field, the required ones first.
    fn field_rows(&self, schema: &Value) -> Vec<[String; 3]> {
        let is_optional = |name: &String| items(&schema["required"]).all(|field| field != name);
        let mut fields: Vec<_> = fields(&schema["properties"]).collect();
        fields.sort_by_key(|(name, _)| is_optional(name));
        let rows = fields.into_iter().map(|(name, field)| {
            let optional = if is_optional(name) { ", optional" } else { "" };
            let description = text(&field["description"]).to_owned();
            [format!("`{name}`"), self.describe(field) + optional, description]
        });
        rows.collect()
    }

    pub(crate) fn link(&self, name: &str) -> String {
        let home = self.homes.iter().find(|(known, _)| *known == name);
        let (_, file) = home.expect("every schema is on a page");
        let file = if *file == self.file { "" } else { file };
        let heading = if name == CODES { "Errors" } else { name };
        format!("[{name}]({file}{})", anchor(heading))
    }
}

/// Adds the schemas that `value` uses, directly or through others, and that have no page yet.
fn collect(
    value: &'static Value,
    file: &'static str,
    homes: &mut Vec<(&'static str, &'static str)>,
) {
    let name = text(&value["$ref"]).strip_prefix("#/components/schemas/");
    if let Some(name) = name.filter(|name| homes.iter().all(|(known, _)| known != name)) {
        let has_prefix = |prefix: &&str| name.starts_with(prefix);
        let owner = RESOURCES.iter().find(|resource| resource.schemas.iter().any(has_prefix));
        let file = owner.map_or(file, |resource| resource.file);
        homes.push((name, file));
        collect(&components()["schemas"][name], file, homes);
    }
    for part in fields(value).map(|(_, field)| field).chain(items(value)) {
        collect(part, file, homes);
    }
}

fn range(kind: &str, schema: &Value) -> String {
    let (unit, min, max) = match kind {
        "string" => (" bytes", &schema["minLength"], &schema["maxLength"]),
        "array" => (" items", &schema["minItems"], &schema["maxItems"]),
        _ => ("", &schema["minimum"], &schema["maximum"]),
    };
    let number = |value: &Value| value.as_u64().map_or_else(|| value.to_string(), grouped);
    match (min.as_f64().filter(|min| *min != 0.0 || !max.is_null()), max.is_null()) {
        (Some(_), false) => format!(" ({} to {}{unit})", number(min), number(max)),
        (Some(1.0), true) if !unit.is_empty() => " (not empty)".to_owned(),
        (Some(_), true) => format!(" (at least {}{unit})", number(min)),
        (None, false) => format!(" (at most {}{unit})", number(max)),
        (None, true) => String::new(),
    }
}
