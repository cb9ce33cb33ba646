//! Converts an operation to OpenAPI.

use std::collections::BTreeMap;

use ferry_types::{
    ApiKeyName, LeaseId, LimitName, NodeId, QueueName, ScheduleName, TaskId, WorkerName, WorkflowId,
};
use serde_json::{Map, Value, json};

use super::{ANY_ROUTE, Body, Kind, Operation, Response};
use crate::openapi::schemas::Schemas;
use crate::routes::{Access, Method};
use crate::{Code, Problem};

impl Operation {
    /// Returns the OpenAPI description of the operation.
    pub(in crate::openapi) fn describe(&self, schemas: &mut Schemas) -> Value {
        let (summary, details) = self.text.split_once(". ").unwrap_or((self.text, ""));
        let mut parameters: Vec<Value> =
            path_parameters(self.route.path).map(|name| path_parameter(name, schemas)).collect();
        parameters.extend(self.parameters.iter().flat_map(|describe| describe(schemas)));
        let shared = self.kind.query().iter().chain(self.kind.request_headers());
        parameters.extend(shared.map(|name| reference("parameters", name)));
        let mut value = json!({
            "operationId": self.id,
            "tags": [self.tag],
            "summary": summary.trim_end_matches('.'),
            "parameters": parameters,
            "responses": self.describe_responses(schemas),
        });
        value["description"] =
            format!("{details} {}", self.route.describe_access()).trim_start().into();
        if self.route.access == Access::Open {
            value["security"] = json!([]);
        }
        if let Some(Body { is_required, schema, example }) = &self.body {
            let content = json!({ "schema": schema(schemas), "example": example });
            value["requestBody"] =
                json!({ "required": is_required, "content": { "application/json": content } });
        }
        value
    }

    /// Returns the name of the method in the document.
    pub(in crate::openapi) fn method(&self) -> String {
        self.route.method.as_str().to_lowercase()
    }

    fn describe_responses(&self, schemas: &mut Schemas) -> Value {
        let headers = self.kind.response_headers().iter();
        let headers: Map<String, Value> =
            headers.map(|name| ((*name).to_owned(), reference("headers", name))).collect();
        let mut responses = Map::new();
        for Response { status, media_type, schema } in &self.responses {
            let response = responses.entry(status.to_string()).or_insert_with(
                || json!({ "description": reason_phrase(*status), "headers": headers }),
            );
            if let Some(schema) = schema {
                response["content"][*media_type]["schema"] = schema(schemas);
            }
        }
        if matches!(self.kind, Kind::Write | Kind::Repeatable | Kind::Stream) {
            let description = "With `forward=false`: the `Location` header names the leader.";
            responses.insert("307".to_owned(), json!({ "description": description }));
        }
        for (status, codes) in self.problems() {
            let codes: Vec<String> = codes.iter().map(|code| format!("`{code}`")).collect();
            let content = Self::problem(schemas);
            let problem = json!({ "description": codes.join(", "), "content": content });
            responses.insert(status.to_string(), problem);
        }
        responses.insert("default".to_owned(), reference("responses", "Problem"));
        Value::Object(responses)
    }

    /// Returns the codes with which the operation can fail, grouped by HTTP status.
    fn problems(&self) -> BTreeMap<u16, Vec<Code>> {
        let reads_json = self.route.method != Method::Get;
        let is_possible = |code: &Code| {
            ANY_ROUTE.contains(code)
                || reads_json && *code == Code::MalformedJson
                || self.kind.codes().contains(code)
                || self.codes.contains(code)
        };
        let mut by_status: BTreeMap<u16, Vec<Code>> = BTreeMap::new();
        for &code in Code::ALL.iter().filter(|code| is_possible(code)) {
            by_status.entry(code.status().unwrap_or_default()).or_default().push(code);
        }
        by_status
    }

    /// Describes the body of a response that reports a problem.
    pub(in crate::openapi) fn problem(schemas: &mut Schemas) -> Value {
        json!({ Problem::CONTENT_TYPE: { "schema": schemas.response::<Problem>() } })
    }
}

/// Returns the names in a path like `/v1/queues/{queue}`.
fn path_parameters(path: &str) -> impl Iterator<Item = &str> {
    path.split('{').skip(1).filter_map(|rest| rest.split('}').next())
}

fn path_parameter(name: &str, schemas: &mut Schemas) -> Value {
    let schema = match name {
        "queue" | "application" => schemas.request::<QueueName>(),
        "task" => schemas.request::<TaskId>(),
        "lease" => schemas.request::<LeaseId>(),
        "limit" => schemas.request::<LimitName>(),
        "worker" => schemas.request::<WorkerName>(),
        "schedule" => schemas.request::<ScheduleName>(),
        "workflow" => schemas.request::<WorkflowId>(),
        "api_key" => schemas.request::<ApiKeyName>(),
        "id" => schemas.request::<NodeId>(),
        _ => unreachable!("a test builds the document with all paths"),
    };
    json!({ "name": name, "in": "path", "required": true, "schema": schema })
}

pub(super) fn reference(kind: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{kind}/{name}") })
}

fn reason_phrase(status: u16) -> &'static str {
    match status {
        200 => "OK",
        201 => "Created",
        202 => "Accepted",
        204 => "No content",
        _ => unreachable!("a test builds the document with all responses"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ANY_REQUEST, all};
    use super::*;

    #[test]
    fn every_code_is_documented_once() {
        let operations = all();
        for code in Code::ALL {
            let is_listed = operations
                .iter()
                .any(|operation| operation.problems().values().flatten().any(|of| of == code));
            assert!(is_listed != ANY_REQUEST.contains(code), "{code}");
        }
    }
}
