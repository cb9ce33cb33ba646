//! A program with the additions of release 0.2.0.

use std::time::Duration;

use ferry_client::api::{DeadLetter, ImportedFiring, ImportedTask, TaskDocument, headers};
use ferry_client::api::{FailedTask, FailureTask, TaskFilter, UniqueEnd};
use ferry_client::tasks::{
    App, Capture, Declare, EventName, JobEvent, Jobs, Options, QueueOptions, Schedule, TaskError,
    Worker, WorkerHandle,
};
use ferry_client::types::{QueueName, ScheduleName, Timestamp};
use ferry_client::{Client, ClientBuilder, Error};

constants! {
    &str => { headers::FERRY_FORWARD_LEGACY }
}

some_variants! {
    UniqueEnd { Start, Death }
    Declare { Changes, Always, Never }
}

fields! {
    FailedTask { task_type: Option<String>, expired: bool, attempt: u32, last_error: Option<String> }
    FailureTask { task_type: String, payload_json: String }
    TaskDocument { on_failure: bool, last_attempt: bool, failed: Option<FailedTask> }
    TaskFilter { unique: Option<String> }
    JobEvent { name: EventName, error: Option<String>, duration: Duration }
    DeadLetter { moved_from: QueueName, earlier_attempts: u32, last_error: Option<String> }
    ImportedFiring { schedule: ScheduleName, at: Timestamp }
    ImportedTask {
        dead_letter: Option<DeadLetter>, firing: Option<ImportedFiring>, follow_moves: bool,
    }
}

methods! {
    ClientBuilder { from_env() -> Result<ClientBuilder, Error>; }
    App { worker(&App) -> Worker; jobs(&App, TaskFilter) -> Jobs; client(&App) -> Result<&Client, Error>; }
    Capture { jobs(&Capture) -> Vec<TaskDocument>; }
    Options { new() -> Options; unique_ends(Options, UniqueEnd) -> Options; }
    QueueOptions { new() -> QueueOptions; key_rate(QueueOptions, f64) -> QueueOptions; }
    Schedule { cron(&str) -> Schedule; every(Duration) -> Schedule; }
    TaskError { snooze(Duration) -> TaskError; retry_after(Duration, String) -> TaskError; }
    Worker { queue_slots(Worker, &str, u32) -> Worker; handle(&Worker) -> WorkerHandle; }
    Worker { prefetch(Worker, u32) -> Worker; }
    WorkerHandle { set_slots(&WorkerHandle, u32, Option<&str>) -> Result<(), Error>; }
    DeadLetter { of(&TaskDocument) -> Option<DeadLetter>; }
    ClientBuilder { user_agent(ClientBuilder, &str) -> ClientBuilder; }
}
