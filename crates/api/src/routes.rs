//! All routes, with the permission that each one needs.
//!
//! The server, the clients, the OpenAPI document and `docs/reference/api` use this table, so that
//! they cannot disagree. The server accepts handlers only for these routes.

mod access;

use std::fmt;

pub use access::Access;

use ferry_types::Permission::*;

use Access::{AllQueues, AnyKey, Listed, Open, OwnWorker, PerOperation, Queue, ReadWorker};
use Method::*;

/// A method of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The HTTP method.
    pub method: Method,
    /// The path, with placeholders such as `{queue}`.
    pub path: &'static str,
    /// Condition for requests to this route.
    pub access: Access,
}

/// The HTTP methods that routes use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "UPPERCASE")]
#[expect(missing_docs, reason = "the names are those of HTTP")]
pub enum Method {
    Get,
    Put,
    Post,
    Patch,
    Delete,
}

impl Method {
    /// Returns the method as it is written in a request.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl Route {
    /// Matches a path against this route. Returns the value of the placeholder, which is empty if
    /// the route has none.
    pub fn parameter_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((start, end)) = self.around_placeholder() else {
            return (path == self.path).then_some("");
        };
        path.strip_prefix(start)?.strip_suffix(end)
    }

    /// Returns the path with `parameter` in place of the placeholder. Valid names and ids need no
    /// percent-encoding.
    pub fn path_with(&self, parameter: &str) -> String {
        match self.around_placeholder() {
            Some((start, end)) => [start, parameter, end].concat(),
            None => self.path.to_owned(),
        }
    }

    /// Returns true if the permission `backup` is enough, although [`access`](Self::access) asks for more.
    pub fn is_for_backups(&self) -> bool {
        self.path == GET_BACKUP.path
    }

    /// Describes the condition for requests in a sentence for the documentation.
    pub fn describe_access(&self) -> String {
        match self.is_for_backups() {
            true => "Needs `backup` or `admin`.".into(),
            false => self.access.describe(self.path),
        }
    }

    fn around_placeholder(&self) -> Option<(&'static str, &'static str)> {
        let (start, rest) = self.path.split_once('{')?;
        Some((start, rest.split_once('}')?.1))
    }
}

/// Routes whose requests can be sent together to [`WRITES`].
pub const COMBINABLE: [Route; 6] = [ENQUEUE, ACK, NACK, EXTEND, RELEASE, SETTLE];

impl fmt::Display for Route {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.method.as_str(), self.path)
    }
}

/// Defines a constant for each route, and the lists [`ALL`] and [`PATHS`].
macro_rules! routes {
    ($($path:literal { $($name:ident = $method:ident, $access:expr;)* })*) => {
        $($(
            #[doc = concat!("`", stringify!($method), " ", $path, "`")]
            pub const $name: Route = Route { method: $method, path: $path, access: $access };
        )*)*

        /// All routes.
        pub const ALL: &[Route] = &[$($($name),*),*];

        /// All paths, each of them once.
        pub const PATHS: &[&str] = &[$($path),*];
    };
}

routes! {
    "/v1/queues" {
        LIST_QUEUES = Get, Listed;
    }
    "/v1/queues/{queue}" {
        GET_QUEUE = Get, Access::AnyForQueue;
        PUT_QUEUE = Put, Queue(Manage);
        CHANGE_QUEUE = Patch, Queue(Manage);
        DELETE_QUEUE = Delete, Queue(Manage);
    }
    "/v1/queues/{queue}/tasks" {
        ENQUEUE = Post, Queue(Produce);
    }
    "/v1/queues/{queue}/pause" {
        PAUSE_QUEUE = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/resume" {
        RESUME_QUEUE = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/keys" {
        LIST_KEYS = Get, Queue(Read);
    }
    "/v1/queues/{queue}/keys/pause" {
        PAUSE_KEY = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/keys/resume" {
        RESUME_KEY = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/purge" {
        PURGE = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/redrive" {
        REDRIVE = Post, Queue(Manage);
    }
    "/v1/queues/{queue}/move" {
        MOVE_TASKS = Post, Queue(Manage);
        LIST_MOVES = Get, Queue(Manage);
    }
    "/v1/queues/{queue}/forecast" {
        FORECAST = Get, Queue(Read);
    }
    "/v1/queues/{queue}/history" {
        GET_QUEUE_HISTORY = Get, Queue(Read);
    }
    "/v1/queues/{queue}/type-history" {
        GET_TYPE_HISTORY = Get, Queue(Read);
    }
    "/v1/types" {
        LIST_TYPES = Get, Listed;
    }
    "/v1/queues/{queue}/dequeue" {
        DEQUEUE_FROM_QUEUE = Post, Queue(Consume);
    }
    "/v1/dequeue" {
        DEQUEUE = Post, Queue(Consume);
    }
    "/v1/tasks" {
        LIST_TASKS = Get, Listed;
    }
    "/v1/tasks/change" {
        CHANGE_TASKS = Post, Queue(Manage);
    }
    "/v1/tasks/import" {
        IMPORT_TASKS = Post, Queue(Manage);
    }
    "/v1/tasks/{task}" {
        GET_TASK = Get, Queue(Read);
        CHANGE_TASK = Patch, Queue(Manage);
        CANCEL = Delete, Queue(Manage);
    }
    "/v1/tasks/{task}/retry" {
        RETRY = Post, Queue(Manage);
    }
    "/v1/tasks/{task}/run-now" {
        RUN_NOW = Post, Queue(Manage);
    }
    "/v1/tasks/{task}/delete" {
        DELETE_TASK = Post, Queue(Manage);
    }
    "/v1/tasks/{task}/history" {
        GET_TASK_HISTORY = Get, Queue(Read);
    }
    "/v1/tasks/{task}/result" {
        GET_TASK_RESULT = Get, Queue(Read);
    }
    "/v1/tasks/{task}/watch" {
        WATCH_TASK = Get, Queue(Read);
    }
    "/v1/failures" {
        LIST_FAILURES = Get, Listed;
    }
    "/v1/leases/settle" {
        SETTLE = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/ack" {
        ACK = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/nack" {
        NACK = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/extend" {
        EXTEND = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/release" {
        RELEASE = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/results" {
        GET_LEASE_RESULTS = Get, Queue(Consume);
    }
    "/v1/leases/{lease}/records" {
        GET_LEASE_RECORDS = Get, Queue(Consume);
    }
    "/v1/leases/{lease}/children" {
        START_CHILDREN = Post, Queue(Consume);
    }
    "/v1/leases/{lease}/retry-children" {
        RETRY_CHILDREN = Post, Queue(Consume);
    }
    "/v1/tasks/{task}/records" {
        GET_TASK_RECORDS = Get, Queue(Read);
    }
    "/v1/tasks/{task}/signals" {
        SIGNAL_TASK = Post, Queue(Produce);
    }
    "/v1/queues/{queue}/signals" {
        SIGNAL_BY_KEY = Post, Queue(Produce);
    }
    "/v1/events" {
        FOLLOW_EVENTS = Get, Listed;
    }
    "/v1/transactions" {
        TRANSACT = Post, PerOperation;
    }
    "/v1/writes" {
        WRITES = Post, Access::PerWrite;
    }
    "/v1/workflows" {
        LIST_WORKFLOWS = Get, AllQueues(Read);
        SUBMIT_WORKFLOW = Post, Queue(Produce);
    }
    "/v1/workflows/{workflow}" {
        GET_WORKFLOW = Get, Queue(Read);
        CANCEL_WORKFLOW = Delete, Queue(Manage);
    }
    "/v1/workflows/{workflow}/results" {
        GET_WORKFLOW_RESULTS = Get, Queue(Read);
    }
    "/v1/limits" {
        LIST_LIMITS = Get, AllQueues(Read);
    }
    "/v1/limits/{limit}" {
        GET_LIMIT = Get, AllQueues(Read);
        PUT_LIMIT = Put, Access::Admin;
        DELETE_LIMIT = Delete, Access::Admin;
    }
    "/v1/workers" {
        LIST_WORKERS = Get, Listed;
    }
    "/v1/workers/{worker}" {
        GET_WORKER = Get, ReadWorker;
        PUT_WORKER = Put, Queue(Consume);
        DELETE_WORKER = Delete, OwnWorker;
    }
    "/v1/workers/{worker}/heartbeat" {
        HEARTBEAT = Post, OwnWorker;
    }
    "/v1/workers/{worker}/drain" {
        DRAIN_WORKER = Post, OwnWorker;
    }
    "/v1/workers/{worker}/resume" {
        RESUME_WORKER = Post, OwnWorker;
    }
    "/v1/workers/{worker}/assignments" {
        ASSIGNMENTS = Get, OwnWorker;
    }
    "/v1/applications/{application}" {
        PUT_APPLICATION = Put, AnyKey;
    }
    "/v1/schedules" {
        LIST_SCHEDULES = Get, Listed;
    }
    "/v1/schedules/{schedule}" {
        GET_SCHEDULE = Get, Queue(Read);
        PUT_SCHEDULE = Put, Queue(Manage);
        DELETE_SCHEDULE = Delete, Queue(Manage);
    }
    "/v1/schedules/{schedule}/pause" {
        PAUSE_SCHEDULE = Post, Queue(Manage);
    }
    "/v1/schedules/{schedule}/resume" {
        RESUME_SCHEDULE = Post, Queue(Manage);
    }
    "/v1/schedules/{schedule}/run-now" {
        RUN_SCHEDULE = Post, Queue(Manage);
    }
    "/v1/history" {
        GET_HISTORY = Get, AllQueues(Read);
    }
    "/v1/activities" {
        LIST_ACTIVITIES = Get, AnyKey;
    }
    "/v1/cluster" {
        GET_CLUSTER = Get, AnyKey;
    }
    "/v1/cluster/nodes" {
        ADD_NODE = Post, Access::Admin;
    }
    "/v1/cluster/nodes/{id}" {
        REMOVE_NODE = Delete, Access::Admin;
    }
    "/v1/cluster/transfer-leader" {
        TRANSFER_LEADER = Post, Access::Admin;
    }
    "/v1/cluster/set-time" {
        SET_TIME = Post, Access::Admin;
    }
    "/v1/cluster/snapshot" {
        TAKE_SNAPSHOT = Post, Access::Admin;
    }
    "/v1/cluster/liveness" {
        GET_LIVENESS = Get, AnyKey;
    }
    "/v1/cluster/digest" {
        GET_DIGEST = Get, Access::Admin;
    }
    "/v1/cluster/backup" {
        GET_BACKUP = Get, Access::Admin;
        RECORD_BACKUP = Post, Access::Admin;
    }
    "/v1/api-keys" {
        LIST_API_KEYS = Get, Access::Admin;
    }
    "/v1/api-keys/{api_key}" {
        GET_API_KEY = Get, Access::Admin;
        PUT_API_KEY = Put, Access::Admin;
        DELETE_API_KEY = Delete, Access::Admin;
    }
    "/v1/permissions" {
        GET_PERMISSIONS = Get, AnyKey;
    }
    "/v1/logout" {
        LOG_OUT = Post, AnyKey;
    }
    "/v1/audit" {
        LIST_AUDIT = Get, Access::Admin;
    }
    "/livez" {
        LIVEZ = Get, Open;
    }
    "/readyz" {
        READYZ = Get, Open;
    }
    "/metrics" {
        METRICS = Get, AllQueues(Read);
    }
    "/openapi.json" {
        OPENAPI = Get, AnyKey;
    }
}
