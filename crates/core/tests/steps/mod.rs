//! Random steps. They refer to tasks and leases by position, counted from the last one, so that
//! they remain valid when a failing history is shortened.

pub(crate) mod api_keys;
pub(crate) mod large;
mod order;
pub(crate) mod progress;
mod queues;
mod schedules;
mod transaction;
mod workers;
mod workflows;

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, Cancel, ChangeTask, DeleteQueue, Dequeue, Enqueue, Extend, Idempotency, Nack,
    NewTask, Operation, PutQueue, QueueSettings, Release, Report, Requirements, Retry, RetryPolicy,
    RunNow, Settle, Settlement, TableLimits, TaskOptions, Transact,
};
use ferry_core::{Command, Entry, Proposal};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use progress::Progress;
use transaction::{TransactionStep, transaction_step};
use workers::WorkerCommand;

/// All payloads are slices of this array, so that large ones are not copied.
static PAYLOAD: [u8; (4 << 20) + 1] = [b'x'; (4 << 20) + 1];

/// A random entry.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// Change of the leader's clock in milliseconds.
    pub(crate) clock: i64,
    /// True to restore the state machine from its rows before the entry.
    pub(crate) restart: bool,
    /// The leader that writes the entry.
    node: u64,
    limits: TableLimits,
    commands: Vec<(RandomCommand, Option<Key>)>,
}

#[derive(Clone, Debug)]
enum RandomCommand {
    /// The command without payloads, and their sizes. Large payloads would make failure messages
    /// unreadable.
    Enqueue(Enqueue, Vec<usize>),
    Dequeue(Dequeue, Vec<RandomSettlement>),
    Settle(Vec<RandomSettlement>),
    Put(Box<PutQueue>),
    Delete(DeleteQueue),
    /// The offset counts back from the last task.
    TaskCommand(TaskCommand, u64),
    /// Commands without leases. Workflow commands contain offsets in place of task ids.
    Plain(Command),
    Transact(Vec<TransactionStep>),
    WorkerCommand(WorkerCommand),
    Fire(schedules::Firing),
}

#[derive(Clone, Copy, Debug)]
enum TaskCommand {
    Cancel,
    Retry,
    RunNow,
    Change { bytes: Option<usize>, priority: Option<u32>, delay_ms: Option<u64> },
}

/// Settles the lease at `offset`, counted back from the last one.
#[derive(Clone, Debug)]
struct RandomSettlement {
    offset: usize,
    token_offset: u64,
    action: Action,
    report: Option<Report>,
}

#[derive(Clone, Debug)]
struct Key {
    key: String,
    fingerprint: u8,
    retention_ms: u64,
    forwarded: bool,
    after: Option<&'static str>,
}

impl Step {
    /// Creates the entry. Replaces positions with the ids of tasks and leases from earlier steps.
    pub(crate) fn entry(&self, at_ms: u64, progress: &Progress) -> Entry {
        let tasks = progress.tasks;
        let resolve = |settlements: &[RandomSettlement]| {
            settlements.iter().filter_map(|settlement| settlement.settlement(progress)).collect()
        };
        let command = |command: &RandomCommand| match command {
            RandomCommand::Enqueue(enqueue, sizes) => {
                Command::Enqueue(with_payloads(enqueue, sizes, tasks))
            }
            RandomCommand::Dequeue(dequeue, settlements) => {
                Command::Dequeue(Dequeue { settle: resolve(settlements), ..dequeue.clone() })
            }
            RandomCommand::Settle(settlements) => {
                Command::Settle(Settle { items: resolve(settlements) })
            }
            RandomCommand::Put(put) => Command::PutQueue(put.clone()),
            RandomCommand::Delete(delete) => Command::DeleteQueue(delete.clone()),
            RandomCommand::TaskCommand(command, offset) => {
                command.command(tasks.saturating_sub(*offset))
            }
            RandomCommand::Plain(command) => workflows::with_ids(command, tasks),
            RandomCommand::Fire(firing) => firing.command(&progress.schedules),
            RandomCommand::Transact(steps) => {
                let step = |step: &TransactionStep| step.step(progress);
                let operations = steps.iter().filter_map(step);
                let operations = operations.map(|step| Operation { step: Some(step) }).collect();
                Command::Transact(Transact { operations })
            }
            RandomCommand::WorkerCommand(worker_command) => worker_command.command(progress),
        };
        let proposal = |(random, key): &(RandomCommand, Option<Key>)| Proposal {
            command: Some(command(random)),
            audit: api_keys::audit(random),
            idempotency: key.as_ref().map(|key| Idempotency {
                key: key.key.clone(),
                fingerprint: Bytes::from(vec![key.fingerprint]),
                retention_ms: key.retention_ms,
                forwarded: key.forwarded,
                after: key.after.iter().map(|it| (*it).into()).collect(),
            }),
            lookup: None,
        };
        Entry {
            at_ms,
            limits: self.limits,
            proposals: self.commands.iter().map(proposal).collect(),
            node: self.node,
            level: *ferry_core::FORMAT_LEVELS.end(),
            ..Entry::default()
        }
    }
}

impl Step {
    /// Returns the name of the worker that each command registers, if any.
    pub(crate) fn registered_workers(&self) -> Vec<Option<String>> {
        let put = |(command, _): &(RandomCommand, Option<Key>)| {
            let RandomCommand::WorkerCommand(WorkerCommand::Just(Command::PutWorker(put))) =
                command
            else {
                return None;
            };
            Some(put.worker.clone())
        };
        self.commands.iter().map(put).collect()
    }
}

impl TaskCommand {
    fn command(self, task: u64) -> Command {
        match self {
            Self::Cancel => Command::Cancel(Cancel { task }),
            Self::Retry => Command::Retry(Retry { task, records: 0 }),
            Self::RunNow => Command::RunNow(RunNow { task }),
            Self::Change { bytes, priority, delay_ms } => {
                let payload = bytes.map(|bytes| Bytes::from_static(&PAYLOAD[..bytes]));
                let change = ChangeTask { task, payload, priority, delay_ms, ..Default::default() };
                Command::ChangeTask(Box::new(change))
            }
        }
    }
}

impl RandomSettlement {
    fn settlement(&self, progress: &Progress) -> Option<Settlement> {
        let (task, token) = progress.granted.iter().rev().nth(self.offset)?;
        let action = Some(self.action.clone());
        let report = self.report.clone().map(Box::new);
        Some(Settlement { task: *task, token: token + self.token_offset, action, report })
    }
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let clock = prop_oneof![
        4 => Just(0),
        6 => (1..8_i64).prop_map(|half_seconds| half_seconds * 500),
        1 => Just(60_000),
        1 => Just(-7_000),
    ];
    let limits = prop_oneof![8 => Just((4, 5, 6)), 1 => Just((1, 1, 1)), 1 => Just((0, 0, 0))];
    let limits = limits.prop_map(|(keys, finished, events)| TableLimits {
        idempotency_keys_max: keys,
        finished_tasks_max: finished,
        events_max: events,
        table_bytes_max: 0,
        memory_retention_ms: None,
    });
    let node = prop_oneof![8 => Just(1), 1 => Just(2), 1 => Just(3)];
    let commands = vec((random_command(), option::weighted(0.2, key())), 0..4);
    let restart = prop::bool::weighted(0.05);
    (clock, restart, limits, node, commands).prop_map(|(clock, restart, limits, node, commands)| {
        Step { clock, restart, node, limits, commands }
    })
}

fn random_command() -> impl Strategy<Value = RandomCommand> {
    prop_oneof![
        8 => enqueue().prop_map(|(enqueue, sizes)| RandomCommand::Enqueue(enqueue, sizes)),
        10 => (workers::dequeue(), vec(settlement(), 0..3)).prop_map(|(d, settlements)| RandomCommand::Dequeue(d, settlements)),
        10 => vec(settlement(), 1..4).prop_map(RandomCommand::Settle),
        2 => (queue(), settings(), option::weighted(0.3, Just(QueueSettings::standard())), prop::bool::weighted(0.1))
            .prop_map(|(queue, settings, expected, if_absent)| {
                RandomCommand::Put(Box::new(PutQueue { queue, settings, expected, if_absent, delay: None, if_annotation: None, retroactive_ttl: false}))
            }),
        1 => (queue(), prop::bool::weighted(0.3))
            .prop_map(|(queue, force)| RandomCommand::Delete(DeleteQueue { queue, force })),
        4 => (select(vec![TaskCommand::Cancel, TaskCommand::Retry, TaskCommand::RunNow]), 0..8_u64)
            .prop_map(|(command, offset)| RandomCommand::TaskCommand(command, offset)),
        3 => (order::task_change(), 0..8_u64)
            .prop_map(|(change, offset)| RandomCommand::TaskCommand(change, offset)),
        3 => queues::queue_command().prop_map(RandomCommand::Plain),
        2 => order::limit_command().prop_map(RandomCommand::Plain),
        3 => workflows::workflow_command().prop_map(RandomCommand::Plain),
        3 => vec(transaction_step(), 1..4).prop_map(RandomCommand::Transact),
        8 => workers::worker_command().prop_map(RandomCommand::WorkerCommand),
        1 => schedules::schedule_command().prop_map(RandomCommand::Plain),
        3 => api_keys::api_key_command().prop_map(RandomCommand::Plain),
        3 => schedules::firing().prop_map(RandomCommand::Fire),
    ]
}

fn queue() -> impl Strategy<Value = String> {
    select(vec!["a", "b", "c"]).prop_map(Into::into)
}

fn half_seconds(range: std::ops::Range<u64>) -> impl Strategy<Value = u64> {
    range.prop_map(|half_seconds| half_seconds * 500)
}

fn retry() -> impl Strategy<Value = RetryPolicy> {
    (half_seconds(0..4), 1..4_u32, half_seconds(0..20)).prop_map(|(initial_ms, times, max_ms)| {
        RetryPolicy { initial_ms, multiplier_milli: times * 1_000, max_ms, jitter_milli: 0 }
    })
}

/// Adds payloads of the given sizes and converts the offsets of dependencies to task ids.
fn with_payloads(enqueue: &Enqueue, sizes: &[usize], tasks: u64) -> Enqueue {
    let mut enqueue = enqueue.clone();
    for id in enqueue.tasks.iter_mut().flat_map(|task| &mut task.options.depends_on) {
        *id = tasks.saturating_sub(*id);
    }
    for (task, size) in enqueue.tasks.iter_mut().zip(sizes) {
        task.payload = Bytes::from_static(&PAYLOAD[..*size]);
    }
    enqueue
}

/// Generates payload sizes. Most are a few bytes. Some are large enough to limit the number of tasks
/// that a dequeue returns.
fn payload_bytes() -> impl Strategy<Value = usize> {
    prop_oneof![6 => 0..20_usize, 1 => select(vec![1 << 20, 2 << 20, PAYLOAD.len()])]
}

fn enqueue() -> impl Strategy<Value = (Enqueue, Vec<usize>)> {
    let options = (
        option::weighted(0.3, 0..4_u32),
        option::weighted(0.3, half_seconds(1..10)),
        option::weighted(0.7, retry()),
        order::task_type(),
        0..3_usize,
        option::weighted(0.2, half_seconds(1..20)),
        workflows::relations(),
    );
    let time = prop_oneof![
        4 => Just((None, 0)),
        2 => half_seconds(0..10).prop_map(|delay| (None, delay)),
        1 => half_seconds(0..200).prop_map(|at| (Some(at), 0)),
    ];
    let requirements = (workers::resources(), workers::labels());
    let order = (order::key(), order::locks(), order::attempt_limits(), requirements);
    let task = (options, time, 0..10_u32, payload_bytes(), any::<bool>(), order).prop_map(
        |(options, time, priority, bytes, binary, (key, locks, attempt_limits, needs))| {
            let (max_attempts, lease_ms, retry, task_type, labels, ttl_ms, relations) = options;
            let (unique, depends_on, run_on_dependency_failure) = relations;
            let (run_at_ms, delay_ms) = time;
            let task = NewTask {
                sender: 0,
                payload: Bytes::new(),
                payload_is_bytes: binary,
                priority,
                run_at_ms,
                delay_ms,
                options: TaskOptions {
                    max_attempts,
                    lease_ms,
                    retry: retry.map(Box::new),
                    traceparent: task_type.as_ref().map(|_| "00-1-2-03".into()),
                    ttl_ms,
                    unique: unique.map(Box::new),
                    depends_on,
                    run_on_dependency_failure,
                    task_type,
                    key,
                    locks,

                    attempt_limits,
                    labels: (0..labels).map(|n| (format!("k{n}"), "v".into())).collect(),
                    ..TaskOptions::default()
                },
                requirements: Requirements::new(needs.0, needs.1),
                age_ms: None,
                generation: 0,
            };
            (task, bytes)
        },
    );
    (
        queue(),
        vec(task, 1..4),
        prop::bool::weighted(0.9),
        option::weighted(0.25, half_seconds(0..12)),
    )
        .prop_map(|(queue, tasks, create_queue, age_ms)| {
            let (tasks, sizes) =
                tasks.into_iter().map(|(task, size)| (queues::aged(task, age_ms), size)).unzip();
            (Enqueue { queue, tasks, create_queue, if_annotation: None }, sizes)
        })
}

fn settlement() -> impl Strategy<Value = RandomSettlement> {
    let action = prop_oneof![
        4 => (0..3_usize, prop::bool::weighted(0.3)).prop_map(|(bytes, late)| {
            Action::Ack(Ack { result: Bytes::from(vec![b'r'; bytes]), late, running_ms: None })
        }),
        4 => (
            option::weighted(0.75, error()),
            option::weighted(0.3, half_seconds(0..6)),
            prop::bool::weighted(0.1),
            option::weighted(0.3, half_seconds(0..8)),
            (prop::bool::weighted(0.3), prop_oneof![4 => Just(0), 1 => half_seconds(1..6)]),
        )
            .prop_map(|(error, delay_ms, dead, decline_ms, (lost, min_delay_ms))| {
                Action::Nack(Nack { error, delay_ms, dead, decline_ms, lost, min_delay_ms })
            }),
        2 => (option::of(half_seconds(1..12)), option::of(half_seconds(0..6)))
            .prop_map(|(lease_ms, running_ms)| Action::Extend(Extend { lease_ms, running_ms, ..Extend::default() })),
        2 => option::weighted(0.3, half_seconds(1..10)).prop_map(|delay| {
            Action::Release(Release { delay_ms: delay.unwrap_or(0), ..Release::default() })
        }),
        1 => Just(Action::Release(Release { lost: true, ..Release::default() })),
    ];
    let token_offset = prop_oneof![20 => Just(0), 1 => 1..3_u64];
    let report = |lines| Report { log: vec!["line".into(); lines], ..Report::default() };
    let report = option::weighted(0.2, (0..3_usize).prop_map(report));
    (0..8_usize, token_offset, action, report).prop_map(|(offset, token_offset, action, report)| {
        RandomSettlement { report, offset, token_offset, action }
    })
}

fn settings() -> impl Strategy<Value = QueueSettings> {
    let bounds = (option::of(0..12_u64), option::of(0..120_u64));
    let kept = (half_seconds(0..40), option::of(half_seconds(0..40)));
    let ttl_ms = option::weighted(0.2, half_seconds(1..20));
    let order =
        (order::settings(), queues::types()).prop_map(|(it, types)| QueueSettings { types, ..it });
    (half_seconds(1..12), 0..4_u32, retry(), bounds, kept, ttl_ms, order).prop_map(
        |(lease_ms, max_attempts, retry, bounds, (results, dead), ttl_ms, order)| QueueSettings {
            lease_ms,
            max_attempts,
            retry,
            max_tasks: bounds.0,
            max_bytes: bounds.1,
            result_retention_ms: results,
            dead_retention_ms: dead,
            ttl_ms,
            ..order
        },
    )
}

fn key() -> impl Strategy<Value = Key> {
    let fingerprint = prop_oneof![4 => Just(0_u8), 1 => Just(1)];
    // The last three belong to API keys.
    let keys = select(vec!["k1", "k2", " a1 k1", " a1 k2", " a2 k1"]);
    (keys, fingerprint, half_seconds(0..30), any::<bool>(), option::weighted(0.2, Just("k1")))
        .prop_map(|(key, fingerprint, retention_ms, forwarded, after)| Key {
            after,
            key: key.into(),
            fingerprint,
            retention_ms,
            forwarded,
        })
}

/// Long errors are spilled.
fn error() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["boom".into(), "boom".repeat(9), "bang".repeat(9)])
}
