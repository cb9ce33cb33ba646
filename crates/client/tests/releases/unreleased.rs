//! A program with the additions of release 0.3.0.

use ferry_client::api::routes::{self, Route};
use ferry_client::api::{ApiKeyDocument, ApiKeySettings, Code, MoveList, MoveStatus};
use ferry_client::api::{RecordList, Settled, StartOver, TaskDocument, TypeList, TypesQuery};
use ferry_client::tasks::{AppBuilder, Options, RecordedRun, StepRetry};
use ferry_client::types::{LeaseId, QueueName, TaskId, Timestamp};
use ferry_client::{Client, Request, Watch};

type Builder = AppBuilder<()>;

constants! {
    Route => {
        routes::LIST_MOVES, routes::WATCH_TASK, routes::LIST_TYPES, routes::GET_TYPE_HISTORY, routes::GET_PERMISSIONS
    }
}

structs_with_default! {
    ApiKeySettings { backup: bool }
}

fields! {
    ApiKeyDocument { backup: bool }
    TaskDocument { undo: bool }
    RecordedRun { name: String, occurrence: u32, value: serde_json::Value }
    MoveList { moves: Vec<MoveStatus> }
    MoveStatus {
        started_at: Timestamp, to: Option<QueueName>, per_second: u32, moved: u64, running: bool,
        stopped: Option<Code>,
    }
}

methods! {
    Client {
        retry_from(&Client, TaskId, &str, u32) -> Request<TaskDocument>;
        retry_children(&Client, LeaseId, &[TaskId]) -> Request<Settled>;
        start_over(&Client, LeaseId, StartOver) -> Request<Settled>;
        failed_records(&Client, LeaseId) -> Request<RecordList>;
    }
    Client { watch(&Client, TaskId) -> Watch; types(&Client, &TypesQuery) -> Request<TypeList>; }
    Options { on_cancel(Options, bool) -> Options; undo(Options, bool) -> Options; }
    Route { is_for_backups(&Route) -> bool; describe_access(&Route) -> String; }
    Client { format_level(&Client) -> Option<u32>; }
    Builder { share_options(Builder, bool) -> Builder; }
    StepRetry { new() -> StepRetry; attempts(StepRetry, u32) -> StepRetry; }
    Client { moves(&Client, &QueueName) -> Request<MoveList>; }
}
