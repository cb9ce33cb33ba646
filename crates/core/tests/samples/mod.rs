//! Examples of all stored messages. Most fields have different values, so that a confusion of two
//! fields is noticed.

pub(crate) mod api_keys;
mod archive;
mod decisions;
pub(crate) mod endings;
mod events;
pub(crate) mod histories;
pub(crate) mod moves;
pub(crate) mod order;
mod output;
mod queues;
pub(crate) mod records;
mod refusals;
mod repairs;
pub(crate) mod sagas;
pub(crate) mod schedule;
mod tasks;
pub(crate) mod timing;
pub(crate) mod workers;
pub(crate) mod workflows;

use std::collections::BTreeMap;

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, AttemptLimits, Cancel, DeleteQueue, Dequeue, Enqueue, Extend, Idempotency,
    LeaseAck, LeaseNack, Nack, NewTask, Operation, PauseQueue, PutQueue, QueueSettings, Release,
    Require, Retry, RetryPolicy, RunNow, Settle, Settlement, Step, Sweep, TableLimits, TaskOptions,
    Transact,
};
use ferry_core::rejection::LeaseNotFound;
use ferry_core::reply::{
    Accepted, Dequeued, Done, Enqueued, OperationResult, QueueDeleted, QueuePut, Refused,
    SettleOutcome, Settled, SettledItem, Swept, TaskChanged, Transacted,
};
use ferry_core::row::{
    CountersRow, EndedRow, IdempotencyRow, QueueRow, ReportRow, StoredReply, TaskRow,
};
use ferry_core::{Command, Entry, Proposal, Rejection, Reply, StateName};

pub(crate) use self::refusals::rejections;

const RETRY: RetryPolicy =
    RetryPolicy { initial_ms: 101, multiplier_milli: 102, max_ms: 103, jitter_milli: 104 };

const SETTINGS: QueueSettings = QueueSettings {
    lease_ms: 111,
    max_attempts: 112,
    retry: RETRY,
    max_tasks: Some(113),
    max_bytes: Some(114),
    result_retention_ms: 115,
    dead_retention_ms: Some(116),
    ttl_ms: None,
    max_concurrency: None,
    rate: None,
    key_concurrency: None,
    fair: false,
    sealed: false,
    assign: None,
    max_lost_leases: 117,
    time_limit_ms: Some(118),
    annotations: BTreeMap::new(),
    declared: None,
    dead_letter_queue: None,
    key_rate: None,
    types: None,
};

const SWEEP: Sweep = Sweep { after: 121, before: 122, done: 123, skipped: None };

/// Returns one or more entries for each command.
pub(crate) fn commands() -> impl Iterator<Item = (&'static str, Entry)> {
    let all = [
        ("command-enqueue", Command::Enqueue(enqueue())),
        ("command-dequeue", Command::Dequeue(dequeue())),
        ("command-settle", Command::Settle(Settle { items: settlements() })),
        ("command-settle-report", Command::Settle(Settle { items: vec![tasks::reporting()] })),
        (
            "command-put-queue",
            Command::PutQueue(Box::new(PutQueue {
                queue: "q".into(),
                settings: SETTINGS,
                ..PutQueue::default()
            })),
        ),
        (
            "command-delete-queue",
            Command::DeleteQueue(DeleteQueue { queue: "q".into(), force: true }),
        ),
        ("command-cancel", Command::Cancel(Cancel { task: 124 })),
        ("command-retry", Command::Retry(Retry { task: 124, records: 0 })),
        ("command-run-now", Command::RunNow(RunNow { task: 124 })),
        ("command-change-task", Command::ChangeTask(Box::new(tasks::change()))),
        (
            "command-pause-queue",
            Command::PauseQueue(PauseQueue { queue: "q".into(), paused: true, key: None }),
        ),
        ("command-change-tasks", Command::ChangeTasks(Box::new(tasks::change_many()))),
        ("command-transact", Command::Transact(transact())),
        ("command-enqueue-relations", Command::Enqueue(enqueue_with_relations())),
    ];
    let all = all
        .into_iter()
        .chain(order::commands())
        .chain(workers::commands())
        .chain(workflows::commands())
        .chain(schedule::commands())
        .chain(api_keys::commands());
    all.map(|(name, command)| (name, entry(command)))
}

fn entry(command: Command) -> Entry {
    let idempotency = Idempotency {
        key: "key".into(),
        fingerprint: Bytes::from_static(b"0123456789abcdef"),
        retention_ms: 1,
        forwarded: true,
        after: Vec::new(),
    };
    Entry {
        at_ms: 2,
        limits: TableLimits {
            idempotency_keys_max: 3,
            finished_tasks_max: 4,
            ..TableLimits::default()
        },
        proposals: vec![Proposal {
            command: Some(command),
            idempotency: Some(idempotency),
            audit: None,
            lookup: None,
        }],
        ..Entry::default()
    }
}

/// Returns an entry without commands.
pub(crate) fn tick() -> (&'static str, Entry) {
    let limits = TableLimits {
        idempotency_keys_max: 3,
        finished_tasks_max: 4,
        events_max: 5,
        table_bytes_max: 0,
        memory_retention_ms: None,
    };
    ("entry-tick", Entry { at_ms: 2, limits, proposals: Vec::new(), node: 6, ..Entry::default() })
}

fn enqueue() -> Enqueue {
    let task = NewTask {
        payload: Bytes::from_static(b"{}"),
        payload_is_bytes: true,
        priority: 9,
        run_at_ms: Some(11),
        delay_ms: 12,
        options: options(),
        ..NewTask::default()
    };
    let tasks = vec![task, NewTask::default()];
    Enqueue { queue: "q".into(), tasks, create_queue: true, if_annotation: None }
}

/// Returns an enqueue with a time to live, a unique key and dependencies.
fn enqueue_with_relations() -> Enqueue {
    let task = NewTask { options: tasks::relations(), ..NewTask::default() };
    Enqueue { queue: "q".into(), tasks: vec![task], create_queue: false, if_annotation: None }
}

fn options() -> TaskOptions {
    TaskOptions {
        max_attempts: Some(13),
        lease_ms: Some(14),
        retry: Some(Box::new(RETRY)),
        task_type: Some("type".into()),
        labels: labels(),
        traceparent: Some("trace".into()),
        attempt_limits: AttemptLimits::new(Some(15), Some(16)),
        ..TaskOptions::default()
    }
}

fn transact() -> Transact {
    let ack = Ack { result: Bytes::from_static(b"1"), ..Ack::default() };
    let nack = Nack {
        error: Some("boom".into()),
        delay_ms: Some(31),
        dead: true,
        decline_ms: None,
        lost: false,
        min_delay_ms: 0,
    };
    let steps = [
        Step::Enqueue(enqueue_with_relations()),
        Step::Ack(LeaseAck { task: 145, token: 146, ack }),
        Step::Nack(LeaseNack { task: 147, token: 148, nack }),
        Step::Cancel(Cancel { task: 149 }),
        Step::Require(Require { task: 150, state: StateName::Ready.into() }),
    ];
    let operation = |step| Operation { step: Some(step) };
    Transact { operations: steps.into_iter().map(operation).collect() }
}

fn labels() -> BTreeMap<String, String> {
    BTreeMap::from([("k".into(), "v".into())])
}

fn dequeue() -> Dequeue {
    Dequeue {
        queues: vec!["q".into(), "r".into()],
        max: 21,
        lease_ms: Some(22),
        worker: Some("w".into()),
        settle: settlements(),
        ..Dequeue::default()
    }
}

fn settlements() -> Vec<Settlement> {
    let actions = [
        Action::Ack(Ack { result: Bytes::from_static(b"1"), ..Ack::default() }),
        Action::Nack(Nack {
            error: Some("boom".into()),
            delay_ms: Some(31),
            dead: true,
            decline_ms: None,
            lost: false,
            min_delay_ms: 0,
        }),
        Action::Extend(Extend {
            running_ms: None,
            refused: None,
            lease_ms: Some(32),
            late: false,
            records: Default::default(),
        }),
        Action::Release(Release { delay_ms: 33, ..Release::default() }),
    ];
    let settlement =
        |action| Settlement { task: 33, token: 34, action: Some(action), report: None };
    actions.into_iter().map(settlement).collect()
}

/// Returns each reply as it is stored.
pub(crate) fn replies() -> impl Iterator<Item = (&'static str, StoredReply)> {
    let lease = timing::LEASE;
    let changed = TaskChanged { queue: "q".into(), row: tasks::cancelled_task() };
    let swept = Swept { tasks: 126, next: Some(SWEEP), full: true, ..Swept::default() };
    let (first_task, tasks, at_ms, index) = (46, 47, 48, 49);
    let enqueued = Enqueued { first_task, tasks, at_ms, index, ..Enqueued::default() };
    let with_ttl = Enqueued { ttl_ms: Some(50), ..enqueued.clone() };
    let with_existing = Enqueued { existing: vec![tasks::existing()], ..enqueued.clone() };
    let all = [
        ("reply-enqueued", Reply::Enqueued(enqueued)),
        ("reply-enqueued-ttl", Reply::Enqueued(with_ttl)),
        ("reply-enqueued-existing", Reply::Enqueued(with_existing)),
        (
            "reply-dequeued",
            Reply::Dequeued(Dequeued {
                settled: settled(),
                leases: vec![lease],
                not_before_ms: None,
            }),
        ),
        ("reply-settled", Reply::Settled(Settled { items: settled() })),
        ("reply-queue-deleted", Reply::QueueDeleted(QueueDeleted {})),
        ("reply-task-changed", Reply::TaskChanged(Box::new(changed))),
        ("reply-tasks-changed", Reply::TasksChanged(swept.into())),
        ("reply-transacted", Reply::Transacted(transacted())),
    ];
    all.into_iter()
        .chain(order::replies())
        .chain(workers::replies())
        .chain(workflows::replies())
        .chain(queues::replies())
        .chain(schedule::replies())
        .chain(api_keys::replies())
        .map(|(name, reply)| (name, StoredReply { reply: Some(reply) }))
}

fn transacted() -> Transacted {
    let accepted =
        Accepted { task: 151, state: StateName::Ready.into(), attempt: 152, ..Accepted::default() };
    let enqueued = Enqueued {
        first_task: 153,
        tasks: 1,
        at_ms: 154,
        index: 155,
        state: StateName::Blocked.into(),
        ..Enqueued::default()
    };
    let changed = TaskChanged { queue: "q".into(), row: tasks::cancelled_task() };
    let done = [
        Done::Enqueued(enqueued),
        Done::Settled(accepted),
        Done::Cancelled(Box::new(changed)),
        Done::Met(accepted),
    ];
    let result = |done| OperationResult { done: Some(done) };
    Transacted { results: done.into_iter().map(result).collect() }
}

fn settled() -> Vec<SettledItem> {
    let state = StateName::Leased.into();
    let accepted =
        Accepted { task: 51, state, attempt: 52, expires_at_ms: Some(53), is_overdue: false };
    let lost = Rejection::LeaseNotFound(LeaseNotFound { task: 54, token: 55 });
    let refused = Refused { rejection: Some(lost) };
    [SettleOutcome::Accepted(accepted), SettleOutcome::Refused(refused)]
        .map(|outcome| SettledItem { outcome: Some(outcome) })
        .into()
}

pub(crate) struct Rows {
    pub(crate) counters: CountersRow,
    pub(crate) queue: QueueRow,
    pub(crate) queue_deleted: QueueRow,
    pub(crate) task: TaskRow,
    pub(crate) idempotency: IdempotencyRow,
    pub(crate) task_cancelled: TaskRow,
    pub(crate) task_reported: TaskRow,
    pub(crate) ended: EndedRow,
    pub(crate) report: ReportRow,
    pub(crate) events: events::EventRows,
}

pub(crate) fn rows() -> Rows {
    let counters = CountersRow {
        now_ms: 81,
        next_task: 82,
        next_token: 83,
        next_queue: 84,
        next_idempotency: 85,
        ..CountersRow::default()
    };
    let idempotency = IdempotencyRow {
        kind: 0,
        id: 86,
        key: "key".into(),
        forwarded: true,
        fingerprint: Bytes::from_static(b"0123456789abcdef"),
        expires_at_ms: 87,
        reply: StoredReply {
            reply: Some(Reply::QueuePut(QueuePut { created: true, status: None })),
        },
    };
    let queue = QueueRow { id: 88, name: "q".into(), settings: SETTINGS, ..QueueRow::default() };
    let queue_deleted = QueueRow { deleted: true, ..queue.clone() };
    let ended = EndedRow { task: 136, failed: true };
    let task_cancelled = tasks::cancelled_task();
    let events = events::rows(counters, tasks::task());
    Rows {
        counters,
        queue,
        queue_deleted,
        task: tasks::task(),
        idempotency,
        task_cancelled,
        task_reported: TaskRow { has_report: true, ..tasks::task() },
        ended,
        report: tasks::report(),
        events,
    }
}
