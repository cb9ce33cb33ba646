//! Checks that contradictory rows are rejected with a clear message (G10).

use bytes::Bytes;
use ferry_core::command::{ApiKeySettings, QueueSettings};
use ferry_core::rejection::StateCounts;
use ferry_core::reply::QueuePut;
use ferry_core::row::{
    ApiKeyRow, CountersRow, FailureRow, IdempotencyRow, QueueRow, ScheduleRow, StoredReply,
    TaskRow, WaitRow, WorkerRow, WorkflowRow,
};
use ferry_core::{Machine, Reply, RestoreBuilder, StateName};
use ferry_types::TaskId;

const COUNTERS: CountersRow = CountersRow {
    outage_ms: 0,
    outage_until_ms: 0,
    restored_at_ms: 0,
    now_ms: 1,
    next_task: 3,
    next_token: 2,
    next_queue: 3,
    next_idempotency: 3,
    events_from: 1,
    next_turn: 3,
    next_generation: 3,
    level: 1,
    last_audit: 0,
    last_backup_ms: 0,
    process: 0,
    process_index: 0,
    cluster_number: 0,
    first_numbered_task: 0,
    time_offset: None,
    deadlines_held: false,
    predates_reservations: false,
    load_before_borrowing: None,
    recent_events_bytes: 0,
    recent_events_from: 0,
    fitting_events_from: 0,
};

fn queue(id: u32, name: &str) -> QueueRow {
    QueueRow { id, name: name.into(), settings: QueueSettings::standard(), ..QueueRow::default() }
}

fn deleted(id: u32, name: &str) -> QueueRow {
    QueueRow { deleted: true, ..queue(id, name) }
}

fn task(id: u64) -> TaskRow {
    TaskRow { id, queue: 1, state: StateName::Ready.into(), ..TaskRow::default() }
}

fn leased(id: u64, token: u64) -> TaskRow {
    TaskRow {
        state: StateName::Leased.into(),
        attempt: 1,
        token: Some(token),
        started_at_ms: Some(0),
        expires_at_ms: Some(9),
        leased_for_ms: Some(9),
        ..task(id)
    }
}

fn worker(name: &str, session: u64) -> WorkerRow {
    WorkerRow { worker: name.into(), session, ..WorkerRow::default() }
}

fn workflow(first_task: u64, tasks: u32) -> WorkflowRow {
    WorkflowRow { first_task, tasks, ..WorkflowRow::default() }
}

/// A task of the workflow that starts with task 1.
fn member(id: u64) -> TaskRow {
    TaskRow { workflow: Some(1), task_ref: format!("r{id}"), ..task(id) }
}

fn cached_reply(id: u64, key: &str) -> IdempotencyRow {
    let reply = Some(Reply::QueuePut(QueuePut { created: true, status: None }));
    IdempotencyRow {
        id,
        key: key.into(),
        fingerprint: Bytes::from_static(b"f"),
        expires_at_ms: 9,
        reply: StoredReply { reply },
        ..IdempotencyRow::default()
    }
}

fn schedule(generation: u64) -> ScheduleRow {
    ScheduleRow { schedule: "tick".into(), generation, ..ScheduleRow::default() }
}

fn api_key(name: &str, secret: u8) -> ApiKeyRow {
    let secret_digests = vec![Bytes::from(vec![secret; 32])];
    let settings = ApiKeySettings { secret_digests, ..ApiKeySettings::default() };
    ApiKeyRow { api_key: name.into(), settings }
}

fn failure(queue: u32) -> FailureRow {
    FailureRow { queue, ..FailureRow::default() }
}

/// Adds rows to a valid state.
type Add = fn(&mut RestoreBuilder);

/// Restores a state with queue 1 and additional rows.
fn restored(add: impl FnOnce(&mut RestoreBuilder)) -> Result<Machine, String> {
    let mut restoring = RestoreBuilder::default();
    add(&mut restoring);
    restoring.queue(queue(1, "mail"));
    restoring.counters(COUNTERS);
    restoring.finish()
}

#[test]
fn valid_rows_restore_the_state() {
    let machine = restored(|rows| {
        rows.task(leased(2, 1));
        rows.task(task(1));
        rows.idempotency(cached_reply(2, "a"));
        rows.idempotency(IdempotencyRow { forwarded: true, ..cached_reply(1, "a") });
        rows.queue(queue(2, "post"));
    });
    assert_eq!(machine.and_then(|machine| machine.check()), Ok(()));
}

/// The name of a deleted queue may already belong to another queue. The tasks of the deleted queue
/// are due for removal (I11).
#[test]
fn deleted_queue_is_restored_until_its_tasks_are_removed() {
    let machine = restored(|rows| {
        rows.task(TaskRow { queue: 2, ..leased(1, 1) });
        rows.task(task(2));
        rows.queue(deleted(2, "mail"));
    })
    .expect("the rows are valid");
    assert_eq!(machine.check(), Ok(()));
    assert_eq!(machine.task(TaskId::new(1)), None);
    assert_eq!(machine.queue("mail").map(|queue| queue.counts.ready), Some(1));
    assert_eq!(machine.next_deadline(), Some(machine.now()));
}

#[test]
fn empty_disk_restores_the_initial_state() {
    assert!(RestoreBuilder::default().finish() == Ok(Machine::default()));
}

#[test]
fn rows_without_counters_are_rejected() {
    let mut restoring = RestoreBuilder::default();
    restoring.queue(queue(1, "mail"));
    assert_eq!(restoring.finish().err().as_deref(), Some("the row with counters is missing"));
}

#[test]
fn contradictory_rows_are_rejected() {
    let cases: [(&str, Add); 32] = [
        ("the failure 0 of queue 1 is stored twice", |rows| {
            [1, 1].into_iter().for_each(|queue| rows.failure(failure(queue)));
        }),
        ("the queue 2 of a failure is missing", |rows| rows.failure(failure(2))),
        ("there are two rows with counters", |rows| rows.counters(COUNTERS)),
        ("queue 1 or its name is stored twice", |rows| rows.queue(queue(1, "post"))),
        ("queue 1 or its name is stored twice", |rows| rows.queue(queue(2, "mail"))),
        ("queue 1 or its name is stored twice", |rows| rows.queue(deleted(1, "post"))),
        ("the deleted queue 2 has no tasks left", |rows| rows.queue(deleted(2, "mail"))),
        ("queue 3 is newer than the counters", |rows| rows.queue(queue(3, "post"))),
        ("queue 2 has an invalid name", |rows| rows.queue(queue(2, ".."))),
        ("task t1 is stored twice", |rows| [1, 1].into_iter().for_each(|id| rows.task(task(id)))),
        ("task t3 is newer than the counters", |rows| rows.task(task(3))),
        ("the queue of task t1 is missing", |rows| rows.task(TaskRow { queue: 2, ..task(1) })),
        ("task 1 has an invalid priority", |rows| rows.task(TaskRow { priority: 10, ..task(1) })),
        ("task 1 has an invalid history", |rows| {
            rows.task(TaskRow { history: vec![0xff], ..task(1) });
        }),
        ("task 1 has no valid state", |rows| rows.task(TaskRow { state: 0, ..task(1) })),
        ("task 1 has no valid state", |rows| {
            rows.task(TaskRow { expires_at_ms: None, ..leased(1, 1) });
        }),
        ("the lease of task t1 is newer than the counters, or stored twice", |rows| {
            rows.task(leased(1, 2))
        }),
        ("the lease of task t2 is newer than the counters, or stored twice", |rows| {
            [1, 2].into_iter().for_each(|id| rows.task(leased(id, 1)));
        }),
        ("the session of worker w is newer than the counters", |rows| rows.worker(worker("w", 2))),
        ("the worker w or its session is stored twice", |rows| {
            [0, 1].into_iter().for_each(|session| rows.worker(worker("w", session)));
        }),
        ("the worker v or its session is stored twice", |rows| {
            ["w", "v"].into_iter().for_each(|name| rows.worker(worker(name, 1)));
        }),
        ("the workflow of task t1 is missing", |rows| rows.task(member(1))),
        ("the workflow of task 1 is stored twice", |rows| {
            rows.task(member(1));
            [1, 1].into_iter().for_each(|first| rows.workflow(workflow(first, 1)));
        }),
        ("task 1 cannot wait for task 2", |rows| {
            rows.task(member(1));
            rows.workflow(workflow(1, 1));
            rows.wait(WaitRow { task: 1, dependency: 2, waits_for_retry: false });
        }),
        ("task 1 cannot wait for task 2", |rows| {
            rows.wait(WaitRow { task: 1, dependency: 2, waits_for_retry: false });
        }),
        ("task t1 is blocked without a dependency", |rows| {
            rows.task(TaskRow { state: StateName::Blocked.into(), ..member(1) });
            rows.workflow(workflow(1, 1));
        }),
        ("the cached reply 3 is newer than the counters", |rows| {
            rows.idempotency(cached_reply(3, "a"))
        }),
        ("the cached reply 1 is empty", |rows| {
            rows.idempotency(IdempotencyRow {
                reply: StoredReply::default(),
                ..cached_reply(1, "a")
            });
        }),
        ("the schedule tick is newer than the counters", |rows| rows.schedule(schedule(3))),
        ("the schedule tick is stored twice", |rows| {
            [1, 2].into_iter().for_each(|generation| rows.schedule(schedule(generation)));
        }),
        ("the API key a or its secret is stored twice", |rows| {
            [1, 2].into_iter().for_each(|secret| rows.api_key(api_key("a", secret)));
        }),
        ("the API key b or its secret is stored twice", |rows| {
            ["a", "b"].into_iter().for_each(|name| rows.api_key(api_key(name, 1)));
        }),
    ];
    for (wrong, add) in cases {
        assert_eq!(restored(add).err().as_deref(), Some(wrong));
    }
    let twice =
        restored(|rows| [1, 2].into_iter().for_each(|id| rows.idempotency(cached_reply(id, "a"))));
    assert!(twice.err().is_some_and(|wrong| wrong.contains("or its key is stored twice")));
}

#[test]
fn workflow_with_missing_tasks_is_rejected() {
    let is_rejected = |tasks: u32, finished: StateCounts, removed: u64| {
        restored(|rows| {
            rows.task(member(1));
            rows.workflow(WorkflowRow { gone: finished, removed, ..workflow(1, tasks) });
        })
        .err()
        .is_some_and(|wrong| wrong.contains("lacks tasks"))
    };
    let finished = StateCounts { dead: 1, ..StateCounts::default() };
    assert!(!is_rejected(1, StateCounts::default(), 0) && !is_rejected(3, finished, 1));
    assert!(
        is_rejected(2, StateCounts::default(), 0)
            && is_rejected(1, finished, 0)
            && is_rejected(1, finished, 1)
    );
}

#[test]
fn a_node_knows_the_logouts_while_it_loads_a_snapshot() {
    let (mut machine, end) = (Machine::default(), ferry_types::Timestamp::from_millis(9));
    let logout = ferry_core::Command::LogOut(ferry_core::command::LogOut { end_ms: 9 });
    let level = *ferry_core::FORMAT_LEVELS.end();
    let entry = ferry_core::Entry { level, proposals: vec![logout.into()], ..Default::default() };
    assert!(machine.has_session(end));
    machine.apply(ferry_types::LogIndex::new(1), entry);
    drop(machine.unload());
    assert!(!machine.has_session(end));
}
