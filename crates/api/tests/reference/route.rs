//! Describes one route.

use ferry_api::routes::Route;
use ferry_pages::Page;
use serde_json::Value;

use crate::schemas::Schemas;
use crate::{OVERVIEW, errors, examples, fields, items, join, operation, referred, text};

pub(crate) fn describe(page: &mut Page, route: &Route, schemas: &Schemas) {
    let operation = operation(route);
    let permission = route.describe_access();
    let details = text(&operation["description"]).trim_end_matches(&permission);
    page.text(&format!("### {route}\n\n{}. {details}", text(&operation["summary"])));

    let mut facts = vec![format!("- **Permission:** {permission}")];
    let body = &operation["requestBody"];
    for (_, content) in fields(&body["content"]) {
        let optional = if body["required"] == true { "" } else { ", optional" };
        facts.push(format!("- **Body:** {}{optional}", schemas.describe(&content["schema"])));
    }
    facts.push(format!("- **Response:** {}", responses(operation, schemas)));
    let errors = errors::own(route).into_iter();
    let errors = errors.map(|code| format!("{} `{code}`", code.status().unwrap_or_default()));
    let errors = join(errors, ", ");
    let errors = if errors.is_empty() { "only the common ones" } else { &errors };
    facts.push(format!("- **[Errors]({OVERVIEW}#errors):** {errors}"));
    let shared = items(&operation["parameters"]).filter_map(referred);
    let shared = join(shared.map(|name| format!("`{name}`")), ", ");
    if !shared.is_empty() {
        facts.push(format!("- **[Common parameters]({OVERVIEW}#common-parameters):** {shared}"));
    }
    page.text(&facts.join("\n"));

    let own = items(&operation["parameters"]).filter(|parameter| referred(parameter).is_none());
    parameter_table(page, own, schemas);
    examples::of_route(page, route);
}

pub(crate) fn parameter_table<'a>(
    page: &mut Page,
    parameters: impl Iterator<Item = &'a Value>,
    schemas: &Schemas,
) {
    let rows = parameters.map(|parameter| {
        [
            format!("`{}`", text(&parameter["name"])),
            text(&parameter["in"]).to_owned(),
            schemas.describe(&parameter["schema"]),
            text(&parameter["description"]).to_owned(),
        ]
    });
    page.table(["parameter", "in", "type", "description"], rows);
}

/// Describes the successful responses. Statuses with the same body share a description.
fn responses(operation: &Value, schemas: &Schemas) -> String {
    let successes = fields(&operation["responses"]).filter(|(status, _)| status.starts_with('2'));
    let successes: Vec<_> = successes.collect();
    let groups = successes.chunk_by(|(_, one), (_, other)| one["content"] == other["content"]);
    let groups = groups.map(|group| {
        let statuses = join(group.iter().map(|(status, _)| (*status).clone()), " or ");
        let bodies = fields(&group[0].1["content"]).map(|(media_type, content)| {
            let schema = schemas.describe(&content["schema"]);
            match media_type.as_str() {
                "application/json" => schema,
                "text/plain" => "plain text".to_owned(),
                "application/octet-stream" => format!("a stream of bytes (`{media_type}`)"),
                stream => format!("a stream of {schema} (`{stream}`)"),
            }
        });
        match join(bodies, " or ").as_str() {
            "" => format!("{statuses} without a body"),
            bodies => format!("{statuses} with {bodies}"),
        }
    });
    join(groups, "; ")
}
