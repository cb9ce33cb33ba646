//! Generates `docs/api.md` from the OpenAPI document, and the list of permissions at the end of
//! `docs/operate/security.md` from the table of routes. The tests fail if a page is outdated; with
//! `FERRY_BLESS=1` they write it:
//!
//! ```text
//! FERRY_BLESS=1 scripts/cargo test --profile quick -p ferry-api --test reference
//! ```

use std::fmt::Write;

use ferry_api::{Code, routes};
use serde_json::Value;

const PAGE: &str = "../../docs/api.md";

const SECURITY_PAGE: &str = "../../docs/operate/security.md";
/// The generated section, which is the last one of the page.
const ROUTES_HEADING: &str = "## Permission of each route\n";

#[test]
fn permissions_are_up_to_date() {
    let page = std::fs::read_to_string(SECURITY_PAGE).unwrap_or_default();
    let written_by_hand = page.split(ROUTES_HEADING).next().unwrap_or_default();
    let expected = format!("{written_by_hand}{}", permissions());
    if std::env::var_os("FERRY_BLESS").is_some() {
        std::fs::write(SECURITY_PAGE, &expected).expect("the page can be written");
    }
    let actual = std::fs::read_to_string(SECURITY_PAGE).unwrap_or_default();
    assert!(actual == expected, "docs/operate/security.md is outdated; see {}", file!());
}

fn permissions() -> String {
    let mut out = format!("{ROUTES_HEADING}\n| route | access |\n|---|---|\n");
    for route in routes::ALL {
        line(&mut out, &format!("| `{route}` | {} |", route.access.describe(route.path)));
    }
    out
}

#[test]
fn reference_is_up_to_date() {
    let expected = page(ferry_api::openapi::document());
    if std::env::var_os("FERRY_BLESS").is_some() {
        std::fs::write(PAGE, &expected).expect("the page can be written");
    }
    let actual = std::fs::read_to_string(PAGE).unwrap_or_default();
    assert!(actual == expected, "docs/api.md is outdated; see {}", file!());
}

fn page(document: &Value) -> String {
    let mut out = String::from("# HTTP API\n\n");
    let components = &document["components"];
    line(&mut out, text(&document["info"]["description"]));
    out.push_str(
        "\nErrors are `application/problem+json` ([Problem](#problem), RFC 9457) with one of the \
         [codes](#problemcode). This page is generated from the OpenAPI document, which every node \
         serves at `/openapi.json`.\n",
    );
    large_tasks(&mut out);
    newer_nodes(&mut out, &components["schemas"]);
    out.push_str("\n## Common parameters\n\nEach route lists those that it accepts.\n\n");
    for (_, parameter) in object(&components["parameters"]) {
        line(&mut out, &describe_parameter(parameter));
    }
    out.push_str("\n## Response headers\n\n");
    for (name, header) in object(&components["headers"]) {
        line(&mut out, &format!("- `{name}`: {}", text(&header["description"])));
    }
    out.push_str("\n## Routes\n\n");
    line(&mut out, text(&components["responses"]["Problem"]["description"]));
    for (path, methods) in object(&document["paths"]) {
        for (method, operation) in object(methods) {
            route(&mut out, path, method, operation);
        }
    }
    out.push_str("\n## Schemas\n");
    for (name, schema) in object(&components["schemas"]) {
        schema_section(&mut out, name, schema);
    }
    out.push_str("\n## HTTP status of each code\n\n| code | status |\n|---|---|\n");
    for code in Code::ALL {
        let status = code.status().expect("a code that nodes send has a status");
        line(&mut out, &format!("| `{code}` | {status} |"));
    }
    out
}

fn large_tasks(out: &mut String) {
    out.push_str(
        "\n## Large tasks\n\n\
         The lists of a task are its labels, locks, dependencies and requirements. If they are \
         large, responses can be shorter:\n\n\
         - A dequeue or a page can contain fewer tasks than you asked for.\n\
         - `POST /v1/writes` returns an existing task without its lists if they exceed the share \
         of that write in 4 MiB.\n\
         - The response to a repeated request lacks lists of 1 KiB or more, but only if the task \
         has been deleted since.\n",
    );
}

fn newer_nodes(out: &mut String, schemas: &Value) {
    out.push_str(
        "\n## Responses of newer nodes\n\n\
         A client should ignore unknown fields, and skip unknown kinds of items in streams. If a \
         problem has an unknown code, its HTTP status still applies. A status of 500 or more then \
         means that the outcome is unknown.\n\n\
         The Rust client reads an unknown value of an enum as the fallback below, which the \
         OpenAPI document contains as `x-fallback`. `Request::send_with_json` also returns the \
         response as the node sent it. The command line prints that response with `--json`.\n\n\
         | enum | fallback |\n|---|---|\n",
    );
    for (name, schema) in object(schemas) {
        let fields = object(&schema["properties"]);
        let fields = fields.map(|(field, schema)| (format!("`{name}.{field}`"), schema));
        for (name, schema) in [(format!("`{name}`"), schema)].into_iter().chain(fields) {
            if let Some(fallback) = schema["x-fallback"].as_str() {
                line(out, &format!("| {name} | `{fallback}` |"));
            }
        }
    }
}

fn route(out: &mut String, path: &str, method: &str, operation: &Value) {
    write!(out, "\n### {} {path}\n\n", method.to_uppercase()).expect("a string accepts all writes");
    let summary = format!("{}. {}", text(&operation["summary"]), text(&operation["description"]));
    line(out, summary.trim_end());
    out.push('\n');
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let (shared, own): (Vec<&Value>, Vec<&Value>) =
        parameters.partition(|parameter| parameter["$ref"].is_string());
    for parameter in own {
        line(out, &describe_parameter(parameter));
    }
    if !shared.is_empty() {
        let names = shared.into_iter().map(|parameter| format!("`{}`", referred(parameter)));
        line(out, &format!("- common parameters: {}", names.collect::<Vec<_>>().join(", ")));
    }
    let body = &operation["requestBody"];
    for (_, content) in object(&body["content"]) {
        let optional = if body["required"] == true { "" } else { " (optional)" };
        let (schema, example) = (describe(&content["schema"]), &content["example"]);
        line(out, &format!("- body{optional}: {schema}, for example `{example}`"));
    }
    let (mut returns, mut fails) = (Vec::new(), Vec::new());
    for (status, response) in object(&operation["responses"]) {
        let schema = object(&response["content"]).next().map(|(media_type, body)| {
            let stream = if media_type == "application/x-ndjson" { "stream of " } else { "" };
            format!("{stream}{}", describe(&body["schema"]))
        });
        match status.as_bytes()[0] {
            b'2' => returns.push(format!("{status} {}", schema.unwrap_or_default())),
            b'4' | b'5' => fails.push(format!("{status} {}", text(&response["description"]))),
            _ => {}
        }
    }
    line(out, format!("- returns: {}", returns.join("; ")).trim_end());
    line(out, &format!("- errors: {}", fails.join("; ")));
}

fn describe_parameter(parameter: &Value) -> String {
    let (name, place) = (text(&parameter["name"]), text(&parameter["in"]));
    let description = text(&parameter["description"]);
    format!("- `{name}` ({place}): {}. {description}", describe(&parameter["schema"]))
        .trim_end_matches(". ")
        .to_owned()
}

fn schema_section(out: &mut String, name: &str, schema: &Value) {
    write!(out, "\n### {name}\n\n").expect("a string accepts all writes");
    line(out, text(&schema["description"]));
    if schema["enum"].is_array() && text(&schema["description"]).contains("\n- `") {
        return;
    }
    if schema["properties"].is_null() {
        write!(out, "\nType: {}\n", describe(schema)).expect("a string accepts all writes");
        return;
    }
    out.push_str("\n| field | type | description |\n|---|---|---|\n");
    let required = schema["required"].as_array();
    for (field, property) in object(&schema["properties"]) {
        let is_required = required.is_some_and(|all| all.iter().any(|name| name == field));
        let optional = if is_required { "" } else { ", optional" };
        let (kind, description) = (describe(property), text(&property["description"]));
        let row = format!("`{field}` | {}{optional} | {description}", kind.replace('|', "\\|"));
        line(out, &format!("| {} |", row.trim_end()));
    }
}

/// Describes a type in a few words: its name, its range, or its variants.
fn describe(schema: &Value) -> String {
    if schema["$ref"].is_string() {
        let name = referred(schema);
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        let choices = choices.iter().filter(|choice| choice["type"] != "null").map(describe);
        return choices.collect::<Vec<_>>().join(" or ");
    }
    if !schema["const"].is_null() {
        return format!("`{}`", schema["const"]);
    }
    if let Some(words) = schema["enum"].as_array() {
        return words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(" or ");
    }
    if !schema["properties"].is_null() {
        let fields = object(&schema["properties"]);
        let fields = fields.map(|(name, schema)| format!("`{name}`: {}", describe(schema)));
        return format!("object with {}", fields.collect::<Vec<_>>().join(", "));
    }
    let kinds = schema["type"].as_array().map_or(&schema["type"], |kinds| &kinds[0]);
    let kind = match text(kinds) {
        "" => "any JSON value".to_owned(),
        "array" => format!("array of {}", describe(&schema["items"])),
        "string" if schema["format"] == "date-time" => "time".to_owned(),
        "string" if !schema["contentSchema"].is_null() => {
            format!("stream of {}", describe(&schema["contentSchema"]))
        }
        kind => kind.to_owned(),
    };
    let (unit, min, max) = match text(kinds) {
        "string" => (" characters", &schema["minLength"], &schema["maxLength"]),
        "array" => (" items", &schema["minItems"], &schema["maxItems"]),
        _ => ("", &schema["minimum"], &schema["maximum"]),
    };
    match (min.as_f64().filter(|min| *min != 0.0 || !max.is_null()), max.is_null()) {
        (Some(_), false) => format!("{kind} ({min} to {max}{unit})"),
        (Some(_), true) => format!("{kind} (at least {min}{unit})"),
        (None, false) => format!("{kind} (at most {max}{unit})"),
        (None, true) => kind,
    }
}

fn referred(value: &Value) -> &str {
    text(&value["$ref"]).rsplit('/').next().unwrap_or_default()
}

fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn line(out: &mut String, text: &str) {
    writeln!(out, "{text}").expect("a string accepts all writes");
}
