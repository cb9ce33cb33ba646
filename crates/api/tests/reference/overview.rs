//! The first page: conventions, the other pages, and errors.

use ferry_pages::Page;

use crate::resources::RESOURCES;
use crate::schemas::Schemas;
use crate::{components, errors, examples, fields, route, text};

const INTRODUCTION: &str = "\
These pages describe all routes of the HTTP API. Every node also serves them as an OpenAPI 3.1 \
document at `/openapi.json`.";

const CONVENTIONS: &str = "\
- Send bodies as `Content-Type: application/json`. The examples leave out all headers.
- Send an [API key](../../operate/security.md#api-keys) as `Authorization: Bearer SECRET`. Each \
route names the permission that it needs. Nodes that allow anonymous requests, such as those of \
`ferry dev`, need no key.
- [Limits](../limits.md) lists the maximum sizes and counts.";

const ERRORS: &str = "\
## Errors

An error is a [Problem](#problem) with the media type `application/problem+json` (RFC 9457). \
Programs should read its `code`, and people its `detail`.";

const LARGE_TASKS: &str = "\
## Large tasks

The lists of a task are its labels, locks, dependencies and requirements. If they are large, \
responses can be shorter:

- A dequeue or a page can contain fewer tasks than you asked for.
- `POST /v1/writes` returns an existing task without its lists if they exceed the share of that \
write in 4 MiB.
- The response to a repeated request lacks lists of 1 KiB or more, but only if the task has been \
deleted since.";

const NEWER_NODES: &str = "\
## Responses of newer nodes

A client should ignore unknown fields, and skip unknown kinds of items in streams. If a problem has \
an unknown code, its HTTP status still applies. A status of 500 or more then means that the outcome \
is unknown.

The Rust client reads an unknown value of an enum as the fallback below, which the OpenAPI document \
contains as `x-fallback`. `Request::send_with_json` also returns the response as the node sent it. \
The command line prints that response with `--json`.";

pub(crate) fn describe(page: &mut Page, schemas: &Schemas) {
    page.text(INTRODUCTION);
    let pages = RESOURCES.iter().map(|resource| {
        [format!("[{}]({})", resource.title, resource.file), resource.purpose.to_owned()]
    });
    page.table(["page", "purpose"], pages);

    let description = text(&ferry_api::openapi::document()["info"]["description"]);
    page.text(&format!(
        "## Conventions\n\n- {}\n{CONVENTIONS}",
        description.replace(". ", ".\n- ")
    ));
    page.text("## Common parameters\n\nEach route lists those that it accepts.");
    let parameters = fields(&components()["parameters"]).map(|(_, parameter)| parameter);
    route::parameter_table(page, parameters, schemas);
    page.text("## Response headers");
    let headers = fields(&components()["headers"])
        .map(|(name, header)| [format!("`{name}`"), text(&header["description"]).to_owned()]);
    page.table(["header", "meaning"], headers);

    page.text(ERRORS);
    examples::of_errors(page);
    errors::describe(page);
    page.text(LARGE_TASKS);
    page.text(NEWER_NODES);
    page.table(["enum", "fallback"], fallbacks(schemas));
    schemas.define(page);
}

fn fallbacks(schemas: &Schemas) -> Vec<[String; 2]> {
    let mut rows = Vec::new();
    for (name, schema) in fields(&components()["schemas"]) {
        let link = schemas.link(name);
        let parts = fields(&schema["properties"]);
        let parts = parts.map(|(field, schema)| (format!("`{field}` of {link}"), schema));
        for (place, schema) in [(link.clone(), schema)].into_iter().chain(parts) {
            rows.extend(schema["x-fallback"].as_str().map(|word| [place, format!("`{word}`")]));
        }
    }
    rows
}
