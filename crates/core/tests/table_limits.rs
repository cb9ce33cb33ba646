//! Tests the limits on table sizes (G6, I8) that are too large for scripts.

use std::collections::BTreeMap;

use ferry_core::command::{
    Audit, Cancel, DeleteApiKey, DeleteLimit, DeleteQueue, DeleteSchedule, DeleteWorker, Dequeue,
    Enqueue, Entry, Idempotency, LimitSettings, NewTask, PutApiKey, PutLimit, PutQueue,
    PutSchedule, PutWorker, QueueSettings, RecordChange, Recurrence, Requirements,
    ScheduleSettings, TableLimits, TaskOptions, WorkerSettings,
};
use ferry_core::rejection::{
    TooManyApiKeys, TooManyKeys, TooManyLimits, TooManyQueues, TooManySchedules, TooManyWorkers,
};
use ferry_core::reply::{QueueDeleted, QueuePut, QueueStatus};
use ferry_core::{Change, Command, Machine, Proposal, Rejection, Reply};
use ferry_types::LogIndex;
use ferry_types::limits::{
    API_KEYS_MAX, AUDIT_MAX, KEYS_SETTLED_MAX, LIMITS_MAX, LINES_PER_DEQUEUE_MAX,
    LINES_PER_PICK_MAX, QUEUES_MAX, SCHEDULES_MAX, WORKERS_MAX,
};

fn put(number: usize) -> Command {
    let queue = format!("q{number}");
    Command::PutQueue(Box::new(PutQueue {
        queue,
        settings: QueueSettings::standard(),
        expected: None,
        if_absent: false,
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    }))
}

fn apply(machine: &mut Machine, commands: Vec<Command>) -> Vec<Result<Reply, Rejection>> {
    let proposal = |command| Proposal::from(command);
    let limits = TableLimits {
        idempotency_keys_max: 1,
        finished_tasks_max: 1,
        events_max: 1,
        table_bytes_max: 0,
        memory_retention_ms: None,
    };
    let proposals = commands.into_iter().map(proposal).collect();
    let applied = machine.apply(
        LogIndex::new(1),
        Entry { at_ms: 0, limits, proposals, node: 1, level: 1, ..Entry::default() },
    );
    assert_eq!(machine.check(), Ok(()));
    applied.outcomes.into_iter().map(|outcome| outcome.result).collect()
}

#[test]
fn evicted_replies_are_counted() {
    let mut machine = Machine::default();
    let put = |key: &str| Proposal {
        command: Some(put(0)),
        idempotency: Some(Idempotency {
            key: key.into(),
            retention_ms: 1_000,
            ..Idempotency::default()
        }),
        audit: None,
        lookup: None,
    };
    let limits = TableLimits {
        idempotency_keys_max: 2,
        finished_tasks_max: 1,
        events_max: 1,
        table_bytes_max: 0,
        memory_retention_ms: None,
    };
    let proposals = ["a", "b", "c", "b"].map(put).to_vec();
    machine.apply(
        LogIndex::new(1),
        Entry { at_ms: 0, limits, proposals, node: 1, level: 1, ..Entry::default() },
    );
    assert_eq!((machine.cached_replies(), machine.evicted_replies()), ((2, 0), 1));
    assert!(!machine.has_cached_reply("a", false));
}

#[test]
fn deleted_queues_do_not_count_towards_the_limit() {
    let settings = QueueSettings::standard();
    let status = Some(Box::new(QueueStatus { settings, ..QueueStatus::default() }));
    let created = Ok(Reply::QueuePut(QueuePut { created: true, status }));
    let full = Err(Rejection::TooManyQueues(TooManyQueues { limit: QUEUES_MAX as u64 }));
    let mut machine = Machine::default();
    let replies = apply(&mut machine, (0..=QUEUES_MAX).map(put).collect());
    assert!(replies[..QUEUES_MAX].iter().all(|reply| *reply == created));
    assert_eq!(replies[QUEUES_MAX], full);

    let queue = "q0".to_owned();
    let tasks = vec![NewTask::default()];
    let enqueue = Enqueue { queue: queue.clone(), tasks, create_queue: false, if_annotation: None };
    let delete = DeleteQueue { queue, force: true };
    let commands = vec![
        Command::Enqueue(enqueue),
        Command::DeleteQueue(delete),
        put(QUEUES_MAX),
        put(QUEUES_MAX + 1),
    ];
    let replies = apply(&mut machine, commands);
    assert_eq!(replies[1..], [Ok(Reply::QueueDeleted(QueueDeleted {})), created, full.clone()]);
    assert_eq!(apply(&mut machine, vec![put(QUEUES_MAX + 1)]), [full]);
}

#[test]
fn key_settings_cannot_change_with_too_many_keys() {
    let mut machine = Machine::default();
    let task = |key: usize| {
        let options = TaskOptions { key: Some(format!("k{key}")), ..TaskOptions::default() };
        NewTask { options, ..NewTask::default() }
    };
    let enqueue = |keys: std::ops::Range<usize>| {
        let tasks = keys.map(task).collect();
        Command::Enqueue(Enqueue {
            queue: "q0".into(),
            tasks,
            create_queue: true,
            if_annotation: None,
        })
    };
    let fair = QueueSettings { fair: true, ..QueueSettings::standard() };
    let fair = Command::PutQueue(Box::new(PutQueue {
        queue: "q0".into(),
        settings: fair,
        expected: None,
        if_absent: false,
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    }));

    apply(&mut machine, vec![enqueue(0..KEYS_SETTLED_MAX + 1)]);
    let too_many = TooManyKeys { queue: "q0".into(), limit: KEYS_SETTLED_MAX as u64 };
    let replies = apply(&mut machine, vec![fair.clone(), put(0)]);
    assert_eq!(replies[0], Err(Rejection::TooManyKeys(too_many)));
    let is_put = |reply: &Result<Reply, Rejection>| {
        matches!(reply, Ok(Reply::QueuePut(QueuePut { created: false, .. })))
    };
    assert!(is_put(&replies[1]), "{replies:?}");
    let replies = apply(&mut machine, vec![Command::Cancel(Cancel { task: 1 }), fair]);
    assert!(is_put(&replies[1]), "{replies:?}");
}

fn put_worker(name: &str, slots: u32, cpu: u64) -> Command {
    let resources = BTreeMap::from([("cpu".into(), cpu)]);
    let settings =
        WorkerSettings { slots, resources, session_ms: 10_000, ..WorkerSettings::default() };
    Command::PutWorker(Box::new(PutWorker { worker: name.into(), settings, owner: String::new() }))
}

#[test]
fn number_of_workers_is_limited() {
    let mut machine = Machine::default();
    let worker = |number| put_worker(&format!("w{number}"), 1, 0);
    let replies = apply(&mut machine, (0..WORKERS_MAX).map(worker).collect());
    assert!(replies.iter().all(Result::is_ok));
    let full = Err(Rejection::TooManyWorkers(TooManyWorkers { limit: WORKERS_MAX as u64 }));
    let delete = Command::DeleteWorker(DeleteWorker { worker: "w1".into() });
    let commands = vec![worker(WORKERS_MAX), worker(0), delete, worker(WORKERS_MAX)];
    let replies = apply(&mut machine, commands);
    assert_eq!(replies[0], full);
    let is_put =
        |reply: &_, again| matches!(reply, Ok(Reply::WorkerPut(put)) if put.created != again);
    assert!(is_put(&replies[1], true) && is_put(&replies[3], false), "{replies:?}");
}

#[test]
fn number_of_schedules_is_limited() {
    let mut machine = Machine::default();
    let schedule = |number: usize| {
        let settings = ScheduleSettings {
            recurrence: Some(Recurrence::EveryMs(1_000)),
            queue: "q".into(),
            task: NewTask::default(),
            ..ScheduleSettings::default()
        };
        let schedule = format!("s{number}");
        let put = PutSchedule { schedule, settings, next_at_ms: Some(1_000) };
        Command::PutSchedule(Box::new(put))
    };
    let replies = apply(&mut machine, (0..SCHEDULES_MAX).map(schedule).collect());
    assert!(replies.iter().all(Result::is_ok));
    let full = Err(Rejection::TooManySchedules(TooManySchedules { limit: SCHEDULES_MAX as u64 }));
    let replies = apply(&mut machine, vec![schedule(SCHEDULES_MAX), schedule(0)]);
    assert_eq!(replies[0], full);
    assert!(replies[1].is_ok(), "replacing an existing schedule was rejected");
    assert_eq!(machine.schedule_count(), SCHEDULES_MAX);
    let last = machine.schedule(&format!("s{}", SCHEDULES_MAX - 1));
    assert!(last.is_some_and(|last| last.next_at.is_some()), "the rejection changed the schedules");
    let delete = Command::DeleteSchedule(DeleteSchedule { schedule: "s1".into() });
    let replies = apply(&mut machine, vec![delete, schedule(SCHEDULES_MAX), schedule(1)]);
    assert!(replies[1].is_ok(), "the deleted schedule still counts");
    assert_eq!(replies[2], full);
}

#[test]
fn number_of_named_limits_is_limited() {
    let mut machine = Machine::default();
    let limit = |number: usize| {
        let settings = LimitSettings { max_concurrency: Some(1), ..LimitSettings::default() };
        Command::PutLimit(Box::new(PutLimit { limit: format!("l{number}"), settings }))
    };
    let replies = apply(&mut machine, (0..LIMITS_MAX).map(limit).collect());
    assert!(replies.iter().all(Result::is_ok));
    let full = Err(Rejection::TooManyLimits(TooManyLimits { limit: LIMITS_MAX as u64 }));
    let delete = Command::DeleteLimit(DeleteLimit { limit: "l1".into() });
    let commands = vec![limit(LIMITS_MAX), limit(0), delete, limit(LIMITS_MAX), limit(1)];
    let replies = apply(&mut machine, commands);
    assert_eq!((&replies[0], &replies[4]), (&full, &full));
    assert!(replies[1..4].iter().all(Result::is_ok), "{replies:?}");
}

#[test]
fn number_of_api_keys_is_limited() {
    let mut machine = Machine::default();
    let put = |number: usize| {
        let put = PutApiKey { api_key: format!("a{number}"), ..PutApiKey::default() };
        Command::PutApiKey(Box::new(put))
    };
    let replies = apply(&mut machine, (0..API_KEYS_MAX).map(put).collect());
    assert!(replies.iter().all(Result::is_ok));
    let full = Err(Rejection::TooManyApiKeys(TooManyApiKeys { limit: API_KEYS_MAX as u64 }));
    let delete = Command::DeleteApiKey(DeleteApiKey { api_key: "a1".into() });
    let commands = vec![put(API_KEYS_MAX), put(0), delete, put(API_KEYS_MAX), put(1)];
    let replies = apply(&mut machine, commands);
    assert_eq!((&replies[0], &replies[4]), (&full, &full));
    assert!(replies[1..4].iter().all(Result::is_ok), "{replies:?}");
}

/// The API key `loud` makes as many changes as it can, to hide those of the other keys.
#[test]
fn an_api_key_cannot_remove_the_changes_of_others_from_the_audit_log() {
    let (mut machine, mut kept) = (Machine::default(), BTreeMap::new());
    let mut record = |api_key: &str, count: usize| {
        let audit = Audit { api_key: api_key.into(), ..Audit::default() };
        let record = Proposal {
            command: Some(Command::RecordChange(RecordChange {})),
            idempotency: None,
            audit: Some(Box::new(audit)),
            lookup: None,
        };
        let entry = Entry { proposals: vec![record; count], ..Entry::default() };
        for change in machine.apply(LogIndex::new(1), entry).changes {
            if let Change::PutAudit(row) = change {
                kept.insert(row.number, row.audit.api_key);
            } else if let Change::DeleteAudit(number) = change {
                kept.remove(&number);
            }
        }
        assert!(kept.len() <= AUDIT_MAX);
        let numbers = |name: &str| {
            let own = kept.iter().filter(|(_, api_key)| *api_key == name);
            own.map(|(number, _)| *number).collect::<Vec<_>>()
        };
        (numbers("quiet"), numbers("operator"), numbers("loud"))
    };
    record("quiet", 2);
    record("operator", AUDIT_MAX);
    let (quiet, operator, loud) = record("loud", 3 * AUDIT_MAX);
    assert_eq!(quiet, [1, 2]);
    let share = (AUDIT_MAX - 2) / 2;
    let last = |end: usize| (end + 1 - share) as u64..=end as u64;
    assert!(operator.into_iter().eq(last(AUDIT_MAX + 2)), "the newest changes are missing");
    assert!(loud.into_iter().eq(last(4 * AUDIT_MAX + 2)), "the newest changes are missing");
}

/// The worker has too few CPUs for the tasks of the skipped classes.
#[test]
fn dequeue_skips_a_limited_number_of_classes() {
    let ready = |lines: usize| {
        let mut machine = Machine::default();
        let needing = |cpu: u64| {
            let resources = BTreeMap::from([("cpu".into(), cpu)]);
            let requirements = Requirements::new(resources, BTreeMap::new());
            NewTask { requirements, ..NewTask::default() }
        };
        let mut tasks: Vec<NewTask> = (0..lines as u64).map(|n| needing(100 + n)).collect();
        tasks.extend((0..100).map(|_| needing(1)));
        let enqueue = Enqueue { queue: "q".into(), tasks, create_queue: true, if_annotation: None };
        apply(&mut machine, vec![Command::Enqueue(enqueue), put_worker("w", 50, 50)]);
        machine
    };
    let leases = |machine: &mut Machine| {
        let worker = Some("w".into());
        let dequeue = Dequeue { queues: vec!["q".into()], max: 50, worker, ..Dequeue::default() };
        match &apply(machine, vec![Command::Dequeue(dequeue)])[..] {
            [Ok(Reply::Dequeued(dequeued))] => dequeued.leases.len(),
            other => panic!("{other:?}"),
        }
    };
    let passed = LINES_PER_PICK_MAX - 1;
    assert_eq!(leases(&mut ready(2)), 50);
    assert_eq!(leases(&mut ready(passed)), LINES_PER_DEQUEUE_MAX / LINES_PER_PICK_MAX);
    assert_eq!(leases(&mut ready(passed + 1)), 0);
}
