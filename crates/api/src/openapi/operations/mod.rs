//! The operations of the API. The submodules list them, this file describes them in OpenAPI.

mod access;
mod cluster;
mod queues;
mod tasks;

use std::collections::BTreeMap;

use ferry_types::{
    ApiKeyName, LeaseId, LimitName, NodeId, QueueName, ScheduleName, TaskId, WorkerName, WorkflowId,
};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::parameters::field_names;
use super::schemas::Schemas;
use crate::routes::{Access, Method, Route};
use crate::{Code, Problem};

/// The description of a route.
pub(super) struct Operation {
    pub(super) route: Route,
    id: &'static str,
    tag: &'static str,
    /// The first sentence is the summary.
    text: &'static str,
    kind: Kind,
    parameters: Vec<fn(&mut Schemas) -> Vec<Value>>,
    /// Names of the query parameters that the server accepts.
    pub(super) query_names: Vec<&'static str>,
    body: Option<Body>,
    responses: Vec<Response>,
    codes: Vec<Code>,
}

/// Operations of a kind share parameters, response headers and problems.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Reads replicated state.
    Read,
    /// Writes replicated state, and can be repeated with an idempotency key.
    Write,
    /// Streams data that only the leader has.
    Stream,
    /// Handled by the node that receives the request, and never forwarded.
    Local,
    /// Runs on the leader, and can be repeated without an `Idempotency-Key` header.
    Repeatable,
}

struct Body {
    is_required: bool,
    schema: fn(&mut Schemas) -> Value,
    example: Value,
}

struct Response {
    status: u16,
    media_type: &'static str,
    /// `None` for a response without a body.
    schema: Option<fn(&mut Schemas) -> Value>,
}

/// Codes that any request can return. They are described once for the whole document.
pub(super) const ANY_REQUEST: [Code; 9] = [
    Code::Unauthorized,
    Code::Forbidden,
    Code::NotFound,
    Code::MethodNotAllowed,
    Code::RequestTimeout,
    Code::UriTooLong,
    Code::HeadersTooLarge,
    Code::TooManyRequests,
    Code::TooManyConnections,
];

/// Codes that all operations can return. The media type and size of a body are checked even if the
/// operation has none.
const ANY_ROUTE: [Code; 5] = [
    Code::InvalidArgument,
    Code::UnknownField,
    Code::NotAcceptable,
    Code::BodyTooLarge,
    Code::UnsupportedMediaType,
];

impl Kind {
    fn codes(self) -> &'static [Code] {
        match self {
            Self::Read => &[Code::NoLeader, Code::ShuttingDown, Code::IndexNotReached],
            Self::Write => &[
                Code::IdempotencyMismatch,
                Code::NoLeader,
                Code::ShuttingDown,
                Code::OutcomeUnknown,
            ],
            Self::Repeatable => &[Code::NoLeader, Code::ShuttingDown, Code::OutcomeUnknown],
            Self::Stream => &[Code::NoLeader, Code::ShuttingDown],
            Self::Local => &[],
        }
    }

    /// The shared query parameters that operations of this kind accept.
    fn query(self) -> &'static [&'static str] {
        match self {
            Self::Read => &["consistency", "min_index", "forward"],
            Self::Write | Self::Repeatable | Self::Stream => &["forward"],
            Self::Local => &[],
        }
    }

    fn request_headers(self) -> &'static [&'static str] {
        match self {
            Self::Write => &["Ferry-Timeout-Ms", "Idempotency-Key"],
            Self::Read | Self::Repeatable | Self::Stream => &["Ferry-Timeout-Ms"],
            Self::Local => &[],
        }
    }

    fn response_headers(self) -> &'static [&'static str] {
        match self {
            Self::Read => &["Ferry-Index", "Ferry-Node", "Ferry-Stale-Ms"],
            Self::Write => &["Ferry-Index", "Ferry-Node", "Ferry-Replayed"],
            Self::Local | Self::Repeatable | Self::Stream => &["Ferry-Index", "Ferry-Node"],
        }
    }
}

pub(super) fn all() -> Vec<Operation> {
    let groups = [
        ("tasks", tasks::tasks()),
        ("leases", tasks::leases()),
        ("transactions", tasks::transactions()),
        ("writes", tasks::writes()),
        ("workflows", tasks::workflows()),
        ("queues", queues::queues()),
        ("limits", queues::limits()),
        ("schedules", queues::schedules()),
        ("workers", cluster::workers()),
        ("cluster", cluster::cluster()),
        ("api-keys", access::api_keys()),
        ("health", cluster::health()),
    ];
    let mut all = Vec::new();
    for (tag, operations) in groups {
        all.extend(operations.into_iter().map(|operation| Operation { tag, ..operation }));
    }
    all
}

fn read(route: Route, id: &'static str, text: &'static str) -> Operation {
    Operation::new(Kind::Read, route, id, text)
}

fn write(route: Route, id: &'static str, text: &'static str) -> Operation {
    Operation::new(Kind::Write, route, id, text)
}

fn local(route: Route, id: &'static str, text: &'static str) -> Operation {
    Operation::new(Kind::Local, route, id, text)
}

/// Builder methods for the lists of operations in the submodules.
impl Operation {
    fn new(kind: Kind, route: Route, id: &'static str, text: &'static str) -> Self {
        let (parameters, responses, codes) = (Vec::new(), Vec::new(), Vec::new());
        let query_names = kind.query().to_vec();
        Self {
            route,
            id,
            tag: "",
            text,
            kind,
            parameters,
            query_names,
            body: None,
            responses,
            codes,
        }
    }

    fn query<T: JsonSchema + DeserializeOwned>(mut self) -> Self {
        self.query_names.extend(field_names::<T>());
        self.parameters.push(|schemas| schemas.parameters::<T>("query"));
        self
    }

    fn headers<T: JsonSchema>(mut self) -> Self {
        self.parameters.push(|schemas| schemas.parameters::<T>("header"));
        self
    }

    /// Adds the `Ferry-Timeout-Ms` parameter to an operation whose kind does not include it.
    fn timeout(mut self) -> Self {
        self.parameters.push(|_| vec![reference("parameters", "Ferry-Timeout-Ms")]);
        self
    }

    /// Adds a request body with the schema of `S`. The example must be a valid `T`, which is
    /// usually the same type.
    fn body<S: JsonSchema, T: DeserializeOwned>(mut self, example: &str) -> Self {
        serde_json::from_str::<T>(example).expect("a test builds the document with all examples");
        let example = serde_json::from_str(example).expect("the example was parsed above");
        self.body = Some(Body { is_required: true, schema: Schemas::request::<S>, example });
        self
    }

    fn optional_body<S: JsonSchema, T: DeserializeOwned>(self, example: &str) -> Self {
        let mut operation = self.body::<S, T>(example);
        if let Some(body) = &mut operation.body {
            body.is_required = false;
        }
        operation
    }

    fn returns<T: JsonSchema>(mut self, status: u16) -> Self {
        let (media_type, schema) = ("application/json", Some(Schemas::response::<T> as _));
        self.responses.push(Response { status, media_type, schema });
        self
    }

    fn returns_nothing(mut self) -> Self {
        self.responses.push(Response { status: 204, media_type: "", schema: None });
        self
    }

    fn returns_text(mut self) -> Self {
        let schema = Some((|_: &mut Schemas| json!({ "type": "string" })) as _);
        self.responses.push(Response { status: 200, media_type: "text/plain", schema });
        self
    }

    /// Adds a stream of lines. Its schema describes one line, which is a `T`.
    fn streams_lines<T: JsonSchema>(mut self) -> Self {
        let (media_type, schema) = ("application/x-ndjson", Some(Schemas::response::<T> as _));
        self.responses.push(Response { status: 200, media_type, schema });
        self
    }

    /// Adds a stream of server-sent events, each with a `T` as JSON.
    fn streams_events<T: JsonSchema>(mut self) -> Self {
        let media_type = "text/event-stream";
        let schema = |schemas: &mut Schemas| {
            json!({
                "type": "string",
                "contentMediaType": "application/json",
                "contentSchema": schemas.response::<T>(),
            })
        };
        self.responses.push(Response { status: 200, media_type, schema: Some(schema) });
        self
    }

    fn fails(mut self, codes: &[Code]) -> Self {
        self.codes.extend(codes);
        self
    }
}

impl Operation {
    /// Returns the OpenAPI description of the operation.
    pub(super) fn describe(&self, schemas: &mut Schemas) -> Value {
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
        let access = self.route.access;
        value["description"] =
            format!("{details} {}", access.describe(self.route.path)).trim_start().into();
        if access == Access::Open {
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
    pub(super) fn method(&self) -> String {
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
    pub(super) fn problem(schemas: &mut Schemas) -> Value {
        json!({ Problem::CONTENT_TYPE: { "schema": schemas.response::<Problem>() } })
    }
}

/// Returns the names in a path like `/v1/queues/{queue}`.
pub(super) fn path_parameters(path: &str) -> impl Iterator<Item = &str> {
    path.split('{').skip(1).filter_map(|rest| rest.split('}').next())
}

fn path_parameter(name: &str, schemas: &mut Schemas) -> Value {
    let schema = match name {
        "queue" => schemas.request::<QueueName>(),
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

fn reference(kind: &str, name: &str) -> Value {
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
