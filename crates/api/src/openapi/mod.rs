//! The OpenAPI 3.1 document. Schemas come from the types of requests and responses, descriptions
//! from their doc comments, and routes from the table in [`operations`].
//!
//! The document is written so that code generators produce good clients:
//!
//! - An optional request field accepts `null`; an optional response field is left out instead.
//! - Defaults are part of the descriptions. As `default` keywords they would become required fields
//!   in TypeScript, and Python clients would send them all.
//! - Rules that involve several fields are part of the descriptions too. As `oneOf` they would turn
//!   an object into a union of nameless types.

mod operations;
mod parameters;
mod schemas;

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use crate::routes::Route;
use crate::{Code, ProblemClass};
use operations::Operation;
use schemas::Schemas;

/// Returns the document, which is built on first use.
pub fn document() -> &'static Value {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(build);
    &DOCUMENT
}

/// Returns the names of the query parameters that a route accepts, the shared ones first.
pub fn query_parameters(route: Route) -> &'static [&'static str] {
    static OPERATIONS: LazyLock<Vec<Operation>> = LazyLock::new(operations::all);
    let operation = OPERATIONS.iter().find(|operation| operation.route == route);
    operation.map_or(&[], |operation| &operation.query_names)
}

const DESCRIPTION: &str = "Every node accepts every request and forwards it to the leader if \
    necessary. Reads are linearizable unless they ask for `consistency=stale`. A write with an \
    `Idempotency-Key` can be repeated safely: it is done once, and the response is the same. \
    Durations are integers in milliseconds, times are RFC 3339 in UTC. Unknown fields and query \
    parameters are rejected. For optional fields `null` means \"not set\", except in `payload` and \
    `result`, where it is a JSON value.";

const API_KEYS: &str = "An API key. Each operation describes the permission that it needs. Nodes \
    that allow anonymous requests, such as those of `ferry dev`, need no key.";

fn build() -> Value {
    let mut schemas = Schemas::new();
    let parameters = parameters::shared(&mut schemas);
    let mut paths = Map::new();
    for operation in operations::all() {
        let path = paths.entry(operation.route.path).or_insert_with(|| json!({}));
        path[operation.method()] = operation.describe(&mut schemas);
    }
    let codes = operations::ANY_REQUEST.map(|code| format!("`{code}`")).join(", ");
    let class = |code: &Code| (code.as_str(), json!(ProblemClass::of(*code, 0)));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ferry",
            "summary": "A replicated task queue and scheduler.",
            "description": DESCRIPTION,
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/", "description": "The node that serves this document." }],
        "security": [{ "bearer": [] }],
        "paths": paths,
        "x-problem-classes": Code::ALL.iter().map(class).collect::<Value>(),
        "components": {
            "securitySchemes": {
                "bearer": { "type": "http", "scheme": "bearer", "description": API_KEYS },
            },
            "parameters": parameters,
            "headers": parameters::response_headers(),
            "responses": {
                "Problem": {
                    "description": format!("Any request can also fail with: {codes}."),
                    "content": Operation::problem(&mut schemas),
                },
            },
            "schemas": schemas.into_components(),
        },
    })
}

#[cfg(test)]
mod tests;
