//! Generates `docs/reference/limits.md` from the constants of `ferry_types::limits`.

use std::time::Duration;

use ferry_pages::{Page, grouped, size};
use ferry_types::limits::*;
use ferry_types::{
    ApiKeyName, ClusterId, IdempotencyKey, LimitName, QueueName, ScheduleName, TaskRef, WorkerName,
};

const INTRODUCTION: &str = "\
This page lists the fixed limits on requests and on stored data. Each value is a maximum, unless \
its row says otherwise. A request that exceeds a limit is rejected, unless the row names another \
effect.

The limits that an operator can change, such as the number of connections and of finished tasks, \
are in [Configuration](configuration.md). The limits of a queue are in its \
[settings](api/queues.md#queuesettings).";

/// Constants that are not on the page: defaults, which other pages show, and internal bounds, which
/// divide work without rejecting a request.
const UNLISTED: &str = "
    CONNECTIONS_MAX EVENTS_MAX EVENT_TABLES_MAX FINISHED_TASKS_MAX FORECAST_SLO IDEMPOTENCY_KEYS_MAX
    IDEMPOTENCY_RETENTION PAGE_DEFAULT REQUEST_TIMEOUT SESSION_DEFAULT TABLE_BYTES_MAX WAITERS_MAX

    IN_DOUBT_LABEL CYCLE_PATH_MAX DUE_PER_ENTRY_MAX ENTRY_BYTES_MAX ENTRY_COMMANDS_MAX EVICTIONS_PER_INSERT_MAX
    FIRINGS_PER_LOOK_MAX FIRINGS_PER_SCHEDULE_MAX FORWARDED_RETENTION FRAME_BYTES_MAX LARGE_ROW_BYTES
    LEADERS_MAX LEASES_ENDED_PER_ENTRY_MAX LINES_PER_DEQUEUE_MAX LINES_PER_PICK_MAX SEARCH_STEPS_MAX
    COPY_LABEL MEMORY_RETENTION SEGMENT_TASKS_MAX TASKS_GROUPED_DEFAULT
    HISTORY_BYTES_MAX RECORD_SCOPE_PREFIX SWEPT_TASKS_PER_ENTRY_MAX TASKS_PER_LOOK_MAX WORK_STEPS_MAX";

type Rows = Vec<(&'static str, String)>;

#[test]
fn the_page_of_limits_is_up_to_date() {
    let mut page = Page::new(file!(), "Limits");
    page.text(INTRODUCTION);
    for (heading, rows) in [
        ("Requests", requests()),
        ("Tasks", tasks()),
        ("Leases", leases()),
        ("Queues and named limits", queues()),
        ("Registered workers", workers()),
        ("Schedules", schedules()),
        ("Workflows and transactions", workflows()),
        ("Histories and statistics", histories()),
        ("Cluster and API keys", cluster()),
    ] {
        page.text(&format!("## {heading}"));
        page.table(["limit", "value"], rows.into_iter().map(|(text, value)| [text.into(), value]));
    }
    page.check("docs/reference/limits.md");
}

#[test]
fn every_constant_is_on_the_page_or_unlisted() {
    let is_in_name = |letter: char| letter.is_ascii_uppercase() || letter == '_';
    let shown = include_str!("reference.rs").split("\ntype Rows").last().unwrap_or_default();
    let shown = shown.split(|letter| !is_in_name(letter));
    let known: Vec<&str> = shown.chain(UNLISTED.split_whitespace()).collect();
    for rest in include_str!("../src/limits.rs").split("\npub const ").skip(1) {
        let name = rest.split(':').next().unwrap_or_default();
        assert!(known.contains(&name), "add {name} to a table or to UNLISTED in {}", file!());
    }
}

fn requests() -> Rows {
    vec![
        ("Body of a request", bytes(BODY_BYTES_MAX)),
        ("Body of an import", bytes(IMPORT_BYTES_MAX)),
        ("Time in which an interrupted import can continue", time(IMPORT_RETENTION)),
        ("Path and query of a request", bytes(URI_BYTES_MAX)),
        ("`Idempotency-Key`", characters(IdempotencyKey::BYTES_MAX)),
        ("`Ferry-Timeout-Ms`", time(REQUEST_TIMEOUT_MAX)),
        ("Delays, retentions, backoffs and most other durations", time(DELAY_MAX)),
        ("Tasks in one enqueue", count(TASKS_PER_REQUEST_MAX)),
        ("Combined writes in one request", count(WRITES_PER_REQUEST_MAX)),
        ("Items on a page of a list", count(PAGE_MAX)),
        (
            "Payloads and results on a page of tasks; the rest is on the next page",
            bytes(BODY_BYTES_MAX),
        ),
        (
            "Payloads that are searched for a text per page; the next page continues the search",
            count(PAYLOADS_SEARCHED_MAX),
        ),
        ("Annotations of a queue", count(ANNOTATIONS_MAX)),
        ("Their names and values together", bytes(ANNOTATIONS_BYTES_MAX)),
        ("Record of the declarations of a queue", bytes(DECLARED_BYTES_MAX)),
        ("Task types with defaults in a queue", count(TYPES_MAX)),
        ("Names of these types together", bytes(TYPE_NAMES_BYTES_MAX)),
        ("Keys in `after` of an enqueue", count(PREDECESSORS_MAX)),
        ("`process` of a worker", bytes(PROCESS_BYTES_MAX)),
        ("Tasks of one state that a search counts", count(TASKS_COUNTED_MAX)),
        (
            "Time that a request waits for the result of a task; a longer wait is shortened",
            time(RESULT_WAIT_MAX),
        ),
    ]
}

fn tasks() -> Rows {
    vec![
        ("Payload", bytes(PAYLOAD_BYTES_MAX)),
        ("Result", bytes(PAYLOAD_BYTES_MAX)),
        ("Type", bytes(LABEL_VALUE_BYTES_MAX)),
        ("Key", bytes(KEY_BYTES_MAX)),
        ("Unique key", bytes(UNIQUE_KEY_BYTES_MAX)),
        ("`max_attempts`", count(ATTEMPTS_MAX)),
        ("Labels of a task", count(LABELS_MAX)),
        ("Key of a label", bytes(LABEL_KEY_BYTES_MAX)),
        ("Value of a label", bytes(LABEL_VALUE_BYTES_MAX)),
        ("Locks of a task", count(LOCKS_MAX)),
        ("Name of a lock", bytes(KEY_BYTES_MAX)),
        (
            "Combinations of queue, type and requirements to which a lock is offered; dequeues search for further ones",
            count(LOCK_CLASSES_MAX),
        ),
    ]
}

fn leases() -> Rows {
    vec![
        ("Duration of a lease, from its start or its last extension", time(LEASE_MAX)),
        ("Excess of a lease over a time limit that has not begun", time(AHEAD_WAIT_MAX)),
        ("Tasks in one dequeue", count(DEQUEUE_MAX)),
        ("Payloads in one dequeue; the other tasks stay ready", bytes(DEQUEUE_BYTES_MAX)),
        ("Queues in one dequeue", count(DEQUEUE_QUEUES_MAX)),
        ("Time that a dequeue waits for a task", time(DEQUEUE_WAIT_MAX)),
        ("Leases that one request settles", count(SETTLE_MAX)),
        ("Error message of a nack; a longer one is truncated", bytes(ERROR_BYTES_MAX)),
        ("Reported progress, as JSON", bytes(PROGRESS_BYTES_MAX)),
        ("Lines of the reported log; the oldest are removed", count(LOG_LINES_MAX)),
        ("Size of the reported log; the oldest lines are removed", bytes(LOG_BYTES_MAX)),
        ("Output that a task keeps; the oldest chunks are removed", bytes(OUTPUT_BYTES_MAX)),
        ("The output of each report counts as a multiple of", bytes(OUTPUT_BLOCK_BYTES)),
        ("Size of a chunk of output, as JSON", bytes(CHUNK_BYTES_MAX)),
        ("Chunks in one report", count(CHUNKS_PER_REPORT_MAX)),
        ("Running or failed steps that a task shows", count(OPEN_STEPS_MAX)),
        ("Pairs of a queue and a type with figures", count(TYPE_SERIES_MAX)),
        ("Types of one queue with their own figures", count(TYPE_SERIES_OF_QUEUE_MAX)),
        ("Records of a task; each child needs one", count(RECORDS_MAX as usize)),
        ("Size of the records of a task, as JSON", bytes(RECORDS_BYTES_MAX as usize)),
        ("Signals among these records", count((RECORDS_MAX / SIGNALS_PART) as usize)),
        ("Size of these signals", bytes((RECORDS_BYTES_MAX / SIGNALS_PART) as usize)),
        ("Further records for notes, such as the order of steps", count(NOTES_MAX as usize)),
        ("Size of these notes", bytes(NOTES_BYTES_MAX as usize)),
        ("Records from which a task may keep its lease for a short wait", count(STAY_RECORDS_MIN)),
        ("Duration of such a wait", format!("{} ms", STAY_MAX.as_millis())),
        ("Age of its lease", time(STAY_LEASE_AGE_MAX)),
        ("`digest` of a record", bytes(RECORD_DIGEST_BYTES_MAX)),
        (
            "Size that each record counts beside its name and value",
            bytes(RECORD_BASE_BYTES as usize),
        ),
        ("Name of a record or signal", bytes(RECORD_NAME_BYTES_MAX)),
        ("Value of a record", bytes(PAYLOAD_BYTES_MAX)),
        ("Records that one request appends", count(RECORDS_PER_REQUEST_MAX)),
        ("Records in one import request", count(RECORDS_PER_IMPORT_MAX)),
    ]
}

fn queues() -> Rows {
    vec![
        ("Queues in a cluster", count(QUEUES_MAX)),
        ("Name of a queue", characters(QueueName::BYTES_MAX)),
        (
            "Keys with unfinished tasks in a queue whose `fair` or `key_concurrency` you change",
            count(KEYS_SETTLED_MAX),
        ),
        ("Named limits in a cluster", count(LIMITS_MAX)),
        ("Name of a limit", characters(LimitName::BYTES_MAX)),
        ("Value of a concurrency limit", count(CONCURRENCY_MAX)),
        ("Value of a rate limit, in leases per second", count(RATE_PER_SECOND_MAX)),
        ("Smallest rate limit, in leases per second", RATE_PER_SECOND_MIN.to_string()),
        ("Burst of a rate limit, in leases", count(BURST_MAX)),
        ("Burst divided by the rate, in seconds", count(BURST_SECONDS_MAX)),
    ]
}

fn workers() -> Rows {
    vec![
        ("Registered workers in a cluster", count(WORKERS_MAX)),
        ("Name of a worker", characters(WorkerName::BYTES_MAX)),
        ("Slots of a worker", count(WORKER_SLOTS_MAX)),
        ("Queues of a worker", count(WORKER_QUEUES_MAX)),
        ("Session timeout", format!("{} to {}", time(SESSION_MIN), time(SESSION_MAX))),
        ("Different resources of a worker or a task", count(RESOURCES_MAX)),
        ("Name of a resource", bytes(RESOURCE_NAME_BYTES_MAX)),
        ("Amount of a resource", count(RESOURCE_AMOUNT_MAX)),
    ]
}

fn schedules() -> Rows {
    vec![
        ("Schedules in a cluster", count(SCHEDULES_MAX)),
        ("Latest runs that a schedule keeps", count(SCHEDULE_RUNS_MAX)),
        ("Name of a schedule", characters(ScheduleName::BYTES_MAX)),
        ("Payload of a schedule's task", bytes(SCHEDULE_PAYLOAD_BYTES_MAX)),
        ("Cron expression", bytes(CRON_BYTES_MAX)),
        ("Interval", format!("at least {}", time(SCHEDULE_EVERY_MIN))),
        ("Jitter", time(SCHEDULE_JITTER_MAX)),
        ("Delay of a firing; a later one counts as missed", time(FIRING_LATENESS_MAX)),
    ]
}

fn workflows() -> Rows {
    vec![
        ("Archived tasks that one request names", count(LOOKED_UP_TASKS_MAX)),
        ("Dependencies of a task outside a workflow", count(DEPENDENCIES_MAX)),
        ("Tasks in a workflow", count(WORKFLOW_TASKS_MAX)),
        ("Dependencies in a workflow, over all its tasks", count(WORKFLOW_DEPENDENCIES_MAX)),
        ("`name` of a workflow", bytes(WORKFLOW_NAME_BYTES_MAX)),
        ("Payload of the failure task of a workflow", bytes(FAILURE_PAYLOAD_BYTES_MAX)),
        (
            "`type` of a task with `on_failure` or `on_cancel`",
            bytes(LABEL_VALUE_BYTES_MAX - FAILURE_SUFFIX.len()),
        ),
        ("`ref` of a task in a workflow", characters(TaskRef::BYTES_MAX)),
        ("Operations in a transaction", count(OPERATIONS_MAX)),
    ]
}

fn histories() -> Rows {
    vec![
        ("Attempts of a task whose logs are kept; the oldest are removed", count(REPORTS_MAX)),
        (
            "Events in the history of a task; the oldest after the enqueue are removed",
            count(HISTORY_MAX),
        ),
        (
            "First line of an error in a history; a longer one is truncated",
            bytes(ERROR_LINE_BYTES_MAX),
        ),
        (
            "Different failures that a queue counts; the least recent one is replaced",
            count(FAILURES_MAX),
        ),
        (
            "Workers that a queue counts by name; forecasts see only the leases of further ones",
            count(WORKERS_SEEN_MAX),
        ),
        ("Workers that a forecast can assume", count(FORECAST_WORKERS_MAX)),
    ]
}

fn cluster() -> Rows {
    vec![
        ("Name of a cluster", characters(ClusterId::BYTES_MAX)),
        ("Difference between two clocks that still count as agreeing", time(CLOCK_TOLERANCE)),
        ("API keys in a cluster, including expired ones", count(API_KEYS_MAX)),
        ("Generations that a search by `ancestor` covers", count(ANCESTORS_SEARCHED_MAX)),
        ("Logouts in 12 hours; further ones also end the oldest sessions", count(LOGOUTS_MAX)),
        ("Name of an API key", characters(ApiKeyName::BYTES_MAX)),
        ("Secrets of an API key", count(API_KEY_SECRETS_MAX)),
        ("Queue patterns in each permission of an API key", count(API_KEY_QUEUES_MAX)),
        ("Changes in the audit log; the API key with the most loses its oldest", count(AUDIT_MAX)),
        ("Request body in the audit log; a longer one is truncated", bytes(AUDIT_BODY_BYTES_MAX)),
    ]
}

fn count(value: impl TryInto<u64>) -> String {
    grouped(value.try_into().ok().expect("a limit fits in 64 bits"))
}

fn bytes(value: impl TryInto<u64>) -> String {
    size(value.try_into().ok().expect("a limit fits in 64 bits"))
}

fn characters(value: usize) -> String {
    format!("{value} characters")
}

/// Writes a duration in the largest unit of which it is a multiple of at least 2.
fn time(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [
        (365 * 86_400, "years"),
        (86_400, "days"),
        (3_600, "hours"),
        (60, "minutes"),
        (1, "seconds"),
    ];
    let unit = units.into_iter().find(|(unit, _)| seconds > *unit && seconds.is_multiple_of(*unit));
    let (unit, name) = unit.unwrap_or((1, "second"));
    format!("{} {name}", seconds / unit)
}
