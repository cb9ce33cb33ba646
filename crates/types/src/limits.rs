//! Limits on requests, on stored data and on the work of a single log entry.
//!
//! If a configuration key has the same name as a limit, the limit is its default. The limits that
//! users can reach are listed in `docs/reference/limits.md`.

use std::time::Duration;

/// Maximum size of an HTTP request body, in bytes. Also limits the total size of the payloads and
/// results on one page of tasks; a single task may exceed it.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the body of an import, in bytes. It must hold the largest workflow, and says
/// more about each task than the workflow's own request did.
pub const IMPORT_BYTES_MAX: usize = 8 << 20;
/// Maximum length of the path and query of a request.
pub const URI_BYTES_MAX: usize = 8 << 10;
/// Maximum size of a task's payload and of its result, in bytes each.
pub const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Maximum number of tasks in one enqueue request.
pub const TASKS_PER_REQUEST_MAX: usize = 1_000;
/// Maximum number of combined writes in one request.
pub const WRITES_PER_REQUEST_MAX: usize = 1_000;
/// Maximum number of tasks that one dequeue leases.
pub const DEQUEUE_MAX: u32 = 1_000;
/// Maximum total size of the payloads that one dequeue returns, in bytes.
pub const DEQUEUE_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of queues in one dequeue.
pub const DEQUEUE_QUEUES_MAX: usize = 100;
/// Maximum size of the progress that a worker reports, in bytes of JSON.
pub const PROGRESS_BYTES_MAX: usize = 1 << 10;
/// Maximum number of lines in the reported log of a task. The oldest are removed first.
pub const LOG_LINES_MAX: usize = 100;
/// Maximum size of the reported log of a task, in bytes. The oldest lines are removed first.
pub const LOG_BYTES_MAX: usize = 8 << 10;
/// Maximum size of the output that a task keeps, in bytes. The oldest chunks are removed first.
pub const OUTPUT_BYTES_MAX: usize = 2 << 20;
/// The output of each report counts as a multiple of this size.
pub const OUTPUT_BLOCK_BYTES: usize = 256;
/// Maximum size of a chunk of output, in bytes of JSON.
pub const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Maximum number of chunks in one report.
pub const CHUNKS_PER_REPORT_MAX: usize = 10_000;
/// Maximum number of open steps in a report. Further ones are dropped.
pub const OPEN_STEPS_MAX: usize = 16;
/// Maximum number of pairs of a queue and a task type that have figures.
pub const TYPE_SERIES_MAX: usize = 200;
/// Maximum number of task types of one queue that have their own figures.
pub const TYPE_SERIES_OF_QUEUE_MAX: usize = 100;
/// Maximum number of records of a task, including one for each unfinished child.
pub const RECORDS_MAX: u32 = 10_000;
/// Number of records from which a task may wait within its lease. Fewer are replayed quickly.
pub const STAY_RECORDS_MIN: u32 = 64;
/// Maximum duration of one such wait.
pub const STAY_MAX: Duration = Duration::from_millis(100);
/// Age of a lease after which its task is released for any wait.
pub const STAY_LEASE_AGE_MAX: Duration = Duration::from_secs(2);
/// Maximum size of the records of a task, in bytes of JSON.
pub const RECORDS_BYTES_MAX: u32 = 4 << 20;
/// Bytes that each record counts beside its texts.
pub const RECORD_BASE_BYTES: u32 = 160;
/// Signals may use this part of both limits, so that they cannot keep a task from recording steps.
pub const SIGNALS_PART: u32 = 4;
/// Maximum length of the name of a record, in bytes.
pub const RECORD_NAME_BYTES_MAX: usize = 256;
/// This, a list of queues and a space precede the name of a record that does not count in them.
pub const RECORD_SCOPE_PREFIX: &str = "$ferry:not-in:";
/// Number of notes that a task can have beside its other records. Further ones count as records.
pub const NOTES_MAX: u32 = RECORDS_MAX;
/// Size of these notes.
pub const NOTES_BYTES_MAX: u32 = 5 << 19;
/// Maximum length of the digest of a record, in bytes.
pub const RECORD_DIGEST_BYTES_MAX: usize = 16;
/// Maximum number of records that a worker appends with one request.
pub const RECORDS_PER_REQUEST_MAX: usize = 1_000;
/// Maximum number of records in one import request.
pub const RECORDS_PER_IMPORT_MAX: usize = 40_000;
/// Maximum number of leases that one request settles.
pub const SETTLE_MAX: usize = 1_000;
/// Maximum size of the error message that a nack stores, in bytes. Longer messages are truncated.
pub const ERROR_BYTES_MAX: usize = 4_096;
/// Maximum number of operations in a transaction.
pub const OPERATIONS_MAX: usize = 1_000;
/// Maximum number of dependencies of a task that does not belong to a workflow.
pub const DEPENDENCIES_MAX: usize = 100;
/// Maximum number of tasks in a workflow.
pub const WORKFLOW_TASKS_MAX: usize = 20_000;
/// Maximum number of dependencies in a workflow, over all its tasks.
pub const WORKFLOW_DEPENDENCIES_MAX: usize = 100_000;
/// Maximum length of the name of a workflow, in bytes.
pub const WORKFLOW_NAME_BYTES_MAX: usize = 256;
/// Maximum size of the payload of a workflow's failure task, in bytes.
pub const FAILURE_PAYLOAD_BYTES_MAX: usize = 4 << 10;
/// The end of the type of a task's failure task. It counts towards the length of a type.
pub const FAILURE_SUFFIX: &str = ":failed";
/// The label of a restored task that may have succeeded in the lost cluster, and so gets no failure task.
pub const IN_DOUBT_LABEL: (&str, &str) = ("ferry-restored", "in-doubt");
/// Name of the label with the id of the task of which another is a copy.
pub const COPY_LABEL: &str = "copy_of";
/// Maximum number of tasks listed in the error about a dependency cycle.
pub const CYCLE_PATH_MAX: usize = 100;
/// Maximum length of a unique key, in bytes.
pub const UNIQUE_KEY_BYTES_MAX: usize = 256;
/// Maximum number of labels of a task.
pub const LABELS_MAX: usize = 64;
/// Maximum length of a label's key, in bytes.
pub const LABEL_KEY_BYTES_MAX: usize = 128;
/// Maximum length of a label's value and of a task's type, in bytes.
pub const LABEL_VALUE_BYTES_MAX: usize = 256;
/// Maximum time from the start of a lease, or from its last extension, to its deadline.
pub const LEASE_MAX: Duration = Duration::from_secs(12 * 3_600);
/// Time by which a lease can outlast a time limit whose start the worker has not reported.
pub const AHEAD_WAIT_MAX: Duration = Duration::from_secs(10);
/// Maximum value of delays, retentions, backoffs and most other durations in requests: ten years.
pub const DELAY_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Maximum value of `max_attempts`.
pub const ATTEMPTS_MAX: u32 = 1_000_000;
/// Maximum time that a dequeue waits for a task.
pub const DEQUEUE_WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum time that a request waits for a task's result.
pub const RESULT_WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum number of dequeues that wait on the leader. Each node also allows this many requests
/// that wait for the result of a task.
pub const WAITERS_MAX: usize = 20_000;
/// Time limit of a request that has no `Ferry-Timeout-Ms` header.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum value of `Ferry-Timeout-Ms`.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Number of items on a page if the request has no `limit`.
pub const PAGE_DEFAULT: usize = 100;
/// Maximum value of `limit` in a request for a list.
pub const PAGE_MAX: usize = 1_000;
/// Time for which the answer to a request with an `Idempotency-Key` is stored.
pub const IDEMPOTENCY_RETENTION: Duration = Duration::from_secs(600);
/// Time for which the answer to an import is stored, so that an interrupted one can continue.
pub const IMPORT_RETENTION: Duration = Duration::from_secs(30 * 86_400);
/// Time for which the answer to a forwarded write is stored under the forwarding node's key. The
/// node repeats the write for less than half of this time: at most for the wait of a dequeue plus
/// one request timeout.
pub const FORWARDED_RETENTION: Duration = Duration::from_secs(300);
/// Maximum number of answers stored for clients' idempotency keys. A separate limit of the same
/// size applies to the keys of forwarding nodes. The API key with the most answers loses its oldest.
pub const IDEMPOTENCY_KEYS_MAX: u64 = 1_250_000;
/// Maximum number of succeeded, cancelled and expired tasks in memory. The queue with the most
/// moves its oldest to the archive.
pub const FINISHED_TASKS_MAX: u64 = 1_000_000;
/// Finished tasks with a longer retention move to the archive at once.
pub const MEMORY_RETENTION: Duration = Duration::from_secs(3_600);
/// Maximum number of archived tasks that are removed together.
pub const SEGMENT_TASKS_MAX: u64 = 262_144;
/// Maximum number of archived tasks that one request can name.
pub const LOOKED_UP_TASKS_MAX: usize = 40_000;
/// Number of attempts of a task whose reports are kept.
pub const REPORTS_MAX: u32 = 10;
/// Maximum total size of the large rows in each of these tables: stored answers, finished tasks,
/// workers and schedules.
pub const TABLE_BYTES_MAX: u64 = 128 << 20;
/// Size from which a row is large, in bytes. Smaller rows are only limited by their number.
pub const LARGE_ROW_BYTES: u64 = 1 << 10;
/// Maximum size of the stored events, as a multiple of `table_bytes_max`. They are only on disk.
pub const EVENT_TABLES_MAX: u64 = 32;
/// Number of recent log entries whose events are kept for the event stream.
pub const EVENTS_MAX: u64 = 100_000;
/// Maximum number of events in a task's history. The enqueue is always kept; of the others, the
/// oldest are removed first.
pub const HISTORY_MAX: usize = 100;
/// Maximum size of an encoded history below format level 4, in bytes. The oldest events are removed first.
pub const HISTORY_BYTES_MAX: usize = 8 << 10;
/// Maximum size of the first line of an error in a task's history, in bytes.
pub const ERROR_LINE_BYTES_MAX: usize = 200;
/// Maximum number of different failures that are counted per queue. A new one replaces the one that
/// was seen least recently.
pub const FAILURES_MAX: usize = 50;
/// Maximum number of leader changes that are stored. Task histories use them to name the leader at
/// each event. The oldest are removed first.
pub const LEADERS_MAX: usize = 1_000;
/// Maximum number of workers that the statistics of a queue count by name. Further workers affect
/// forecasts only through the number of leased tasks.
pub const WORKERS_SEEN_MAX: usize = 1_000;
/// Target waiting time in a forecast that does not specify one.
pub const FORECAST_SLO: Duration = Duration::from_secs(30);
/// Maximum number of workers that a forecast can assume.
pub const FORECAST_WORKERS_MAX: u32 = 100_000;
/// Maximum number of queues in a cluster.
pub const QUEUES_MAX: usize = 10_000;
/// Maximum number of keys with unfinished tasks that a queue may have when its `fair` or
/// `key_concurrency` changes, because the queue leases no tasks until all of them are updated.
pub const KEYS_SETTLED_MAX: usize = 100_000;
/// Maximum number of named limits in a cluster.
pub const LIMITS_MAX: usize = 1_000;
/// Maximum number of API keys in a cluster, including expired ones.
pub const API_KEYS_MAX: usize = 10_000;
/// Maximum number of sessions of the dashboard that are known to have ended early. Beyond it, the oldest sessions end.
pub const LOGOUTS_MAX: usize = 10_000;
/// Maximum number of generations between a task and an ancestor by which a list finds it.
pub const ANCESTORS_SEARCHED_MAX: usize = 32;
/// Maximum number of secrets of an API key. A client can use the old one until it has the new one.
pub const API_KEY_SECRETS_MAX: usize = 2;
/// Maximum number of queue patterns in each permission of an API key.
pub const API_KEY_QUEUES_MAX: usize = 100;
/// Number of changes by administrators that the audit log keeps. The oldest one of the API key with
/// the most changes is removed first.
pub const AUDIT_MAX: usize = 10_000;
/// Maximum size of a request body in the audit log, in bytes. Longer bodies are truncated.
pub const AUDIT_BODY_BYTES_MAX: usize = 4 << 10;
/// Maximum number of registered workers in a cluster.
pub const WORKERS_MAX: usize = 20_000;
/// Maximum number of slots of a worker, and therefore of the leases that it can hold at once.
pub const WORKER_SLOTS_MAX: u32 = 1_000;
/// Maximum number of queues that a worker serves.
pub const WORKER_QUEUES_MAX: usize = 100;
/// Maximum number of different resources of a worker or a task.
pub const RESOURCES_MAX: usize = 16;
/// Maximum length of a resource's name, in bytes.
pub const RESOURCE_NAME_BYTES_MAX: usize = 128;
/// Maximum amount of a resource that a worker has or a task requires.
pub const RESOURCE_AMOUNT_MAX: u64 = 1_000_000_000_000_000;
/// Minimum session timeout of a worker.
pub const SESSION_MIN: Duration = Duration::from_secs(1);
/// Maximum session timeout of a worker.
pub const SESSION_MAX: Duration = Duration::from_secs(600);
/// Session timeout of a worker that does not specify one.
pub const SESSION_DEFAULT: Duration = Duration::from_secs(10);
/// Number of ended leases after which a command ends no further sessions. The last session may
/// exceed it, because all leases of a session end together.
pub const LEASES_ENDED_PER_ENTRY_MAX: u64 = 1_000;
/// Maximum number of tasks with requirements that are examined to select one task.
pub const LINES_PER_PICK_MAX: usize = 1_000;
/// Maximum number of tasks with requirements that are examined in one dequeue.
pub const LINES_PER_DEQUEUE_MAX: usize = 10_000;
/// Maximum number of ready tasks of a queue that are examined in one search for tasks to assign.
pub const TASKS_PER_LOOK_MAX: usize = 2_000;
/// Maximum number of annotations of a queue.
pub const ANNOTATIONS_MAX: usize = 100;
/// Maximum total size of the names and values of a queue's annotations, in bytes.
pub const ANNOTATIONS_BYTES_MAX: usize = 32 << 10;
/// Maximum size of a queue's record of declarations, in bytes.
pub const DECLARED_BYTES_MAX: usize = 64 << 10;
/// Maximum number of schedules in a cluster.
pub const SCHEDULES_MAX: usize = 10_000;
/// Number of its latest runs that a schedule keeps.
pub const SCHEDULE_RUNS_MAX: usize = 10;
/// Maximum size of the payload in a schedule, in bytes. Every node keeps these payloads in memory.
pub const SCHEDULE_PAYLOAD_BYTES_MAX: usize = 64 << 10;
/// Minimum interval of a schedule.
pub const SCHEDULE_EVERY_MIN: Duration = Duration::from_secs(1);
/// Maximum jitter of a schedule.
pub const SCHEDULE_JITTER_MAX: Duration = Duration::from_secs(86_400);
/// Maximum length of a cron expression, in bytes.
pub const CRON_BYTES_MAX: usize = 256;
/// Delay after which a firing counts as missed. A leader change takes less time, so it causes no
/// missed firings.
pub const FIRING_LATENESS_MAX: Duration = Duration::from_secs(30);
/// Clocks that differ by at most this time agree.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);
/// Maximum number of firings that the leader proposes at once.
pub const FIRINGS_PER_LOOK_MAX: usize = 1_000;
/// Maximum number of firings of a single schedule that the leader proposes at once.
pub const FIRINGS_PER_SCHEDULE_MAX: usize = 100;
/// Maximum number of locks of a task.
pub const LOCKS_MAX: usize = 100;
/// Maximum number of classes of tasks that compete for a lock at a time. A class is a combination
/// of queue, type and requirements. Further classes wait until one of these is done.
pub const LOCK_CLASSES_MAX: usize = 1_000;
/// Maximum length of a task's key and of a lock's name, in bytes.
pub const KEY_BYTES_MAX: usize = 256;
/// Maximum value of a setting that limits how many tasks are leased at once.
pub const CONCURRENCY_MAX: u64 = 1_000_000_000;
/// Maximum rate limit, in leases per second.
pub const RATE_PER_SECOND_MAX: u64 = 1_000_000;
/// Minimum rate limit, in leases per second: about one in three years.
pub const RATE_PER_SECOND_MIN: f64 = 0.000_000_01;
/// Maximum burst of a rate limit, in leases.
pub const BURST_MAX: u64 = 1_000_000;
/// Maximum time that a rate limit needs to allow a whole burst again, in seconds. The token bucket
/// stores the end of this time in nanoseconds.
pub const BURST_SECONDS_MAX: u64 = 1_000_000_000;
/// Maximum number of commands in a log entry.
pub const ENTRY_COMMANDS_MAX: usize = 1_000;
/// Maximum size of the commands in a log entry, in bytes. A single command may be larger.
pub const ENTRY_BYTES_MAX: usize = 256 << 10;
/// Steps of work after which a part of a log entry ends, and leaves the rest to later entries. A
/// change of a small task is 20 steps.
pub const WORK_STEPS_MAX: u64 = 200_000;
/// Maximum number of passed deadlines that one log entry processes; the next entry continues. Also
/// bounds related work, such as updating the dependencies of tasks.
pub const DUE_PER_ENTRY_MAX: usize = 1_000;
/// Maximum number of tasks that one command changes when it changes many tasks or cancels a workflow. Also limits the dependencies that the command updates; the last task may exceed that
/// limit.
pub const SWEPT_TASKS_PER_ENTRY_MAX: usize = 1_000;
/// Maximum number of old rows that are removed when an event row is added, and below format level 2
/// also an answer or a finished task. It is above 1, so that a table shrinks after its limit has
/// been lowered.
pub const EVICTIONS_PER_INSERT_MAX: usize = 2;
/// Maximum number of tasks, and of blocks of 64 tasks, that one command or one step of a list
/// examines.
pub const SEARCH_STEPS_MAX: usize = 10_000;
/// Maximum size of a message between nodes, in bytes.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// Maximum number of connections to a node's HTTP port. More than [`WAITERS_MAX`], because each
/// dequeue that another node forwards uses one while it waits.
pub const CONNECTIONS_MAX: usize = 30_000;
/// Maximum number of payloads that one request searches for a text.
pub const PAYLOADS_SEARCHED_MAX: usize = 10_000;
/// Maximum number of tasks in one state that a search counts.
pub const TASKS_COUNTED_MAX: usize = 1_000;
/// Number of tasks that a request counts by failure or by key, unless it asks for another.
pub const TASKS_GROUPED_DEFAULT: u64 = 1_000_000;
/// Number of task types with defaults in one queue.
pub const TYPES_MAX: usize = 2_000;
/// Total size of their names.
pub const TYPE_NAMES_BYTES_MAX: usize = 128 << 10;
/// Number of idempotency keys that a stored request can follow.
pub const PREDECESSORS_MAX: usize = 8;
/// Size of the name of a worker's process.
pub const PROCESS_BYTES_MAX: usize = 64;
