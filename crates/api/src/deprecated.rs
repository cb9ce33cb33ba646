//! Names and traits of earlier releases. They stay, so that programs that use them still compile.

use crate::{Code, Report, TaskFilter, WorkflowState};

/// A filter for the dead tasks of a redrive.
#[deprecated(note = "use `TaskFilter`")]
pub type DeadFilter = TaskFilter;

impl Code {
    /// A code that nodes do not send. It equals every code that this library does not know.
    #[deprecated(
        note = "use `Code::Unrecognized`, or remove the case: nodes do not send this code"
    )]
    #[expect(non_upper_case_globals, reason = "replaces a variant")]
    pub const ForwardingLoop: Self = Self::Unrecognized;
}

impl WorkflowState {
    /// Every state of a workflow.
    #[deprecated(note = "use the variants of `WorkflowState`")]
    pub const ALL: [Self; 4] = [Self::Running, Self::Succeeded, Self::Failed, Self::Cancelled];
}

/// Keeps nacks and extends comparable. The JSON of users is compared as text.
impl PartialEq for Report {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_string(self).ok() == serde_json::to_string(other).ok()
    }
}

impl Eq for Report {}

/// Names that `headers` exports.
pub(crate) mod headers {
    /// Between nodes: the node that forwarded a request. Nodes do not send this header.
    #[deprecated(note = "use `FERRY_FORWARD_NODE`")]
    pub const FERRY_FORWARDED_BY: &str = "ferry-forwarded-by";
}

/// Names that `routes` exports.
pub(crate) mod routes {
    /// Defines a constant for the path of each route.
    macro_rules! paths {
        ($($name:ident = $route:ident, $note:literal;)*) => {$(
            #[doc = concat!("The path of `", stringify!($route), "`.")]
            #[deprecated(note = $note)]
            pub const $name: &str = crate::routes::$route.path;
        )*};
    }

    paths! {
        QUEUES = LIST_QUEUES, "use `LIST_QUEUES.path`";
        QUEUE = GET_QUEUE, "use `GET_QUEUE.path`";
        QUEUE_TASKS = ENQUEUE, "use `ENQUEUE.path`";
        PAUSE = PAUSE_QUEUE, "use `PAUSE_QUEUE.path`";
        RESUME = RESUME_QUEUE, "use `RESUME_QUEUE.path`";
        QUEUE_DEQUEUE = DEQUEUE_FROM_QUEUE, "use `DEQUEUE_FROM_QUEUE.path`";
        TASKS = LIST_TASKS, "use `LIST_TASKS.path`";
        TASK = GET_TASK, "use `GET_TASK.path`";
        HISTORY = GET_TASK_HISTORY, "use `GET_TASK_HISTORY.path`";
        RESULT = GET_TASK_RESULT, "use `GET_TASK_RESULT.path`";
        EVENTS = FOLLOW_EVENTS, "use `FOLLOW_EVENTS.path`";
        TRANSACTIONS = TRANSACT, "use `TRANSACT.path`";
        WORKFLOWS = LIST_WORKFLOWS, "use `LIST_WORKFLOWS.path`";
        WORKFLOW = GET_WORKFLOW, "use `GET_WORKFLOW.path`";
        LIMITS = LIST_LIMITS, "use `LIST_LIMITS.path`";
        LIMIT = GET_LIMIT, "use `GET_LIMIT.path`";
        WORKERS = LIST_WORKERS, "use `LIST_WORKERS.path`";
        WORKER = GET_WORKER, "use `GET_WORKER.path`";
        DRAIN = DRAIN_WORKER, "use `DRAIN_WORKER.path`";
        SCHEDULES = LIST_SCHEDULES, "use `LIST_SCHEDULES.path`";
        SCHEDULE = GET_SCHEDULE, "use `GET_SCHEDULE.path`";
        CLUSTER = GET_CLUSTER, "use `GET_CLUSTER.path`";
        NODES = ADD_NODE, "use `ADD_NODE.path`";
        NODE = REMOVE_NODE, "use `REMOVE_NODE.path`";
        SNAPSHOT = TAKE_SNAPSHOT, "use `TAKE_SNAPSHOT.path`";
        DIGEST = GET_DIGEST, "use `GET_DIGEST.path`";
    }
}
