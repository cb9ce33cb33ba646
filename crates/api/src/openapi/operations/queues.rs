//! Operations on queues, limits and schedules.

use super::{Kind, Operation, local, read, write};
use crate::openapi::parameters::{
    ChangeQueueQuery, DeleteQuery, DetailsQuery, GetQueueQuery, PurgeQuery, PutQueueQuery,
};
use crate::routes::*;
use crate::*;

pub(super) fn queues() -> Vec<Operation> {
    let missing = [Code::QueueNotFound];
    vec![
        read(LIST_QUEUES, "listQueues", "List queues.").query::<PageQuery>().returns::<QueueList>(200),
        read(GET_QUEUE, "getQueue", "Get a queue.")
            .query::<GetQueueQuery>()
            .returns::<QueueDocument>(200)
            .fails(&missing),
        write(PUT_QUEUE, "putQueue", "Create a queue (201) or replace its settings (200).")
            .query::<PutQueueQuery>()
            .body::<QueueSettings, QueueSettings>(r#"{"max_attempts": 5, "rate": {"per_second": 50}}"#)
            .returns::<QueueDocument>(200)
            .returns::<QueueDocument>(201)
            .fails(&[Code::QuotaExceeded, Code::PreconditionFailed]),
        write(
            CHANGE_QUEUE,
            "changeQueue",
            "Change some settings of a queue, and keep the others (JSON merge patch, RFC 7396). `null` \
             resets a setting to its default.",
        )
        .query::<ChangeQueueQuery>()
        .body::<QueueSettings, QueueSettings>(r#"{"max_tasks": null, "rate": {"per_second": 50}}"#)
        .returns::<QueueDocument>(200)
        .fails(&[Code::QueueNotFound, Code::PreconditionFailed]),
        write(
            DELETE_QUEUE,
            "deleteQueue",
            "Delete a queue. It must have no unfinished or dead tasks and no moved types, unless `force` is set.",
        )
        .query::<DeleteQuery>()
        .returns_nothing()
        .fails(&[Code::QueueNotFound, Code::NotEmpty, Code::PreconditionFailed]),
        write(
            PAUSE_QUEUE,
            "pauseQueue",
            "Pause a queue. No tasks are leased until it is resumed. Enqueues and running tasks are \
             not affected.",
        )
        .returns::<QueueDocument>(200)
        .fails(&missing),
        write(RESUME_QUEUE, "resumeQueue", "Resume a queue.")
            .returns::<QueueDocument>(200)
            .fails(&missing),
        write(PURGE, "purge", "Delete tasks of a queue. Leased tasks and tasks added later are kept.")
            .query::<PurgeQuery>()
            .body::<PurgeRequest, PurgeRequest>(r#"{"state": "dead"}"#)
            .returns::<Purged>(200)
            .fails(&missing),
        write(
            MOVE_TASKS,
            "moveTasks",
            "Move tasks to another queue, or from a dead-letter queue back to their own. They keep their \
             ids and get all their attempts again. `to` needs the permission `produce`, and for \
             tasks with records also `consume` or `manage`.",
        )
        .optional_body::<MoveRequest, MoveRequest>(r#"{"max": 1000}"#)
        .returns::<Moved>(200)
        .fails(&[Code::QueueNotFound, Code::QueueFull]),
        read(LIST_KEYS, "listKeys", "Count the unfinished and dead tasks of a queue by key.")
            .task_filters()
            .query::<KeysQuery>()
            .returns::<KeyList>(200)
            .fails(&missing),
        write(
            PAUSE_KEY,
            "pauseKey",
            "Stop leasing the tasks of a queue that have a key. Running tasks continue. The pause is a \
             named limit, and counts towards their maximum.",
        )
        .body::<KeyRequest, KeyRequest>(r#"{"key": "acme"}"#)
        .returns_nothing()
        .fails(&[Code::QueueNotFound, Code::QuotaExceeded]),
        write(RESUME_KEY, "resumeKey", "Lease the tasks of a paused key again, in their order.")
            .body::<KeyRequest, KeyRequest>(r#"{"key": "acme"}"#)
            .returns_nothing()
            .fails(&missing),
        read(LIST_MOVES, "listMoves", "List the latest moves with a rate out of a queue.")
.returns::<MoveList>(200).fails(&missing),
        write(
            REDRIVE,
            "redrive",
            "Retry dead tasks of a queue. They get all their attempts again and keep their places. If \
             the queue becomes full, the response has `stopped`, or is 429 if not even one fits.",
        )
        .optional_body::<RedriveRequest, RedriveRequest>(
            r#"{"filter": {"error": "timeout"}, "max": 1000, "dry_run": true}"#,
        )
        .returns::<Redriven>(200)
        .fails(&[Code::QueueNotFound, Code::QueueFull]),
        read(
            FORECAST,
            "forecast",
            "Forecast the waiting time of a queue. Also returns the number of workers needed.",
        )
        .query::<ForecastQuery>()
        .returns::<ForecastDocument>(200)
        .fails(&missing),
        local(
            GET_QUEUE_HISTORY,
            "getQueueHistory",
            "Get time series of a queue, as this node has measured them.",
        )
        .query::<HistoryQuery>()
        .returns::<HistoryDocument>(200)
        .fails(&[Code::QueueNotFound, Code::NoLeader]),
        local(
            LIST_TYPES,
            "listTypes",
            "List the rate, failures and times of each task type, as this node has measured them.",
        )
        .query::<TypesQuery>()
        .returns::<TypeList>(200)
        .fails(&[Code::QueueNotFound, Code::NoLeader]),
        local(
            GET_TYPE_HISTORY,
            "getTypeHistory",
            "Get time series of a task type, as this node has measured them.",
        )
        .query::<TypeHistoryQuery>()
        .returns::<TypeHistory>(200)
        .fails(&[Code::QueueNotFound, Code::NoLeader]),
    ]
}

pub(super) fn limits() -> Vec<Operation> {
    let missing = [Code::LimitNotFound];
    vec![
        read(LIST_LIMITS, "listLimits", "List limits.")
            .query::<PageQuery>()
            .returns::<LimitList>(200),
        read(GET_LIMIT, "getLimit", "Get a limit.").returns::<LimitDocument>(200).fails(&missing),
        write(
            PUT_LIMIT,
            "putLimit",
            "Create a limit (201) or replace it (200). Current leases count towards it.",
        )
        .body::<LimitSettings, LimitSettings>(
            r#"{"match": {"type": "charge"}, "max_concurrency": 10}"#,
        )
        .returns::<LimitDocument>(200)
        .returns::<LimitDocument>(201)
        .fails(&[Code::QuotaExceeded]),
        write(DELETE_LIMIT, "deleteLimit", "Delete a limit.").returns_nothing().fails(&missing),
    ]
}

pub(super) fn schedules() -> Vec<Operation> {
    let example = r#"{"cron": "0 9 * * 1-5", "timezone": "Europe/Berlin", "queue": "reports", "task": {"payload": {}}}"#;
    let missing = [Code::ScheduleNotFound];
    vec![
        read(LIST_SCHEDULES, "listSchedules", "List schedules.")
            .query::<PageQuery>()
            .query::<DetailsQuery>()
            .returns::<ScheduleList>(200),
        read(GET_SCHEDULE, "getSchedule", "Get a schedule.")
            .query::<DetailsQuery>()
            .returns::<ScheduleDocument>(200)
            .fails(&missing),
        write(
            PUT_SCHEDULE,
            "putSchedule",
            "Create a schedule (201) or replace it (200). If `cron`, `timezone` and `every_ms` stay the same, \
             the next firing does too.",
        )
        .body::<ScheduleSettings, ScheduleSettings>(example)
        .returns::<ScheduleDocument>(200)
        .returns::<ScheduleDocument>(201)
        .fails(&[Code::QuotaExceeded]),
        write(PAUSE_SCHEDULE, "pauseSchedule", "Pause a schedule. Its other settings are kept.")
            .returns_nothing()
            .fails(&missing),
        write(RESUME_SCHEDULE, "resumeSchedule", "Resume a schedule. Its `catch_up` decides about the firings of the pause.")
            .returns_nothing()
            .fails(&missing),
        write(
            RUN_SCHEDULE,
            "runSchedule",
            "Enqueue the task of a schedule now, even during a pause. It counts as a run, so `overlap` applies. The \
             next firing stays.",
        )
        .returns::<StartedRun>(201)
        .fails(&missing)
        .fails(&[Code::WrongState, Code::QueueNotFound, Code::QueueFull, Code::AlreadyExists]),
        write(DELETE_SCHEDULE, "deleteSchedule", "Delete a schedule. Its tasks are kept.")
            .returns_nothing()
            .fails(&missing),
    ]
}

pub(super) fn applications() -> Vec<Operation> {
    let example = r#"{"queues": {"shop": {"max_concurrency": 8, "types": {"charge": {"max_attempts": 1}}}},
        "schedules": {"shop.nightly": {"cron": "0 3 * * *", "queue": "shop", "task": {"type": "report", "payload": null}}}}"#;
    let text = "Declare the queues and schedules of an application, under its default queue. A value is \
                applied if it differs from the one that was last declared, and reset if it is no \
                longer named, so an operator's changes stay. Changes need `manage` for their queues, and findings any \
                permission. Repeating a request is safe, and completes an interrupted one.";
    vec![
        Operation::new(Kind::Repeatable, PUT_APPLICATION, "putApplication", text)
            .body::<Declaration, Declaration>(example)
            .returns::<Declared>(200)
            .fails(&[Code::AlreadyExists, Code::QuotaExceeded, Code::PreconditionFailed]),
    ]
}
