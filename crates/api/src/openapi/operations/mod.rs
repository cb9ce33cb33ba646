//! The operations of the API. The submodules list them, except `describe`, which converts them to
//! OpenAPI.

mod access;
mod cluster;
mod describe;
mod queues;
mod tasks;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::describe::reference;
use super::parameters::field_names;
use super::schemas::Schemas;
use crate::Code;
use crate::routes::Route;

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
            Self::Read => &["Ferry-Format-Level", "Ferry-Index", "Ferry-Node", "Ferry-Stale-Ms"],
            Self::Write => &["Ferry-Format-Level", "Ferry-Index", "Ferry-Node", "Ferry-Replayed"],
            Self::Local | Self::Repeatable | Self::Stream => {
                &["Ferry-Format-Level", "Ferry-Index", "Ferry-Node"]
            }
        }
    }
}

pub(super) fn all() -> Vec<Operation> {
    let groups = [
        ("tasks", tasks::tasks()),
        ("leases", tasks::leases()),
        ("records", tasks::records()),
        ("transactions", tasks::transactions()),
        ("writes", tasks::writes()),
        ("workflows", tasks::workflows()),
        ("queues", queues::queues()),
        ("limits", queues::limits()),
        ("schedules", queues::schedules()),
        ("applications", queues::applications()),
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

    /// Adds the filters of a list of tasks to the query of a route whose path names the queue.
    fn task_filters(mut self) -> Self {
        fn is_filter(name: &str) -> bool {
            name != "queue" && field_names::<crate::TaskFilter>().contains(&name)
        }
        self.query_names
            .extend(field_names::<crate::TasksQuery>().iter().filter(|it| is_filter(it)));
        self.parameters.push(|schemas| {
            let mut all = schemas.parameters::<crate::TasksQuery>("query");
            all.retain(|it| it["name"].as_str().is_some_and(is_filter));
            all
        });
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

    fn streams_bytes(mut self) -> Self {
        let schema = |_: &mut Schemas| json!({ "type": "string", "format": "binary" });
        let media_type = "application/octet-stream";
        self.responses.push(Response { status: 200, media_type, schema: Some(schema) });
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
