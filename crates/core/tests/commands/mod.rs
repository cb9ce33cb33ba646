//! Short ways to write commands.

use ferry_core::command::{
    Action, ChangeTask, ChangeTasks, Dequeue, Enqueue, Extend, Idempotency, NewOutput, NewTask,
    OnConflict, Operation, PutQueue, PutWorker, QueueSettings, Record, Release, Report, Settle,
    Settlement, StartChildren, Step, SubmitWorkflow, TaskAction, TaskOptions, Transact, Unique,
    Wake, WorkerSettings, WorkflowTask,
};
use ferry_core::reply::Lease;
use ferry_core::{Command, Proposal, Rejection, Reply};
use ferry_types::limits::{DEQUEUE_MAX, LABEL_KEY_BYTES_MAX, LABEL_VALUE_BYTES_MAX, LABELS_MAX};

pub(crate) const HOUR_MS: u64 = 3_600_000;

pub(crate) fn proposal(command: Command, key: Option<String>) -> Proposal {
    let cached = |key| Idempotency { key, retention_ms: HOUR_MS, ..Idempotency::default() };
    Proposal { command: Some(command), idempotency: key.map(cached), audit: None, lookup: None }
}

pub(crate) fn task(change: impl FnOnce(&mut TaskOptions)) -> NewTask {
    let mut task = NewTask::default();
    change(&mut task.options);
    task
}

/// Returns a number with leading zeros, so that texts differ only at their end.
pub(crate) fn text(number: usize, bytes: usize) -> String {
    let digits = number.to_string();
    "0".repeat(bytes.saturating_sub(digits.len())) + &digits
}

/// Returns as many labels as a task can have, of full length.
pub(crate) fn full_labels() -> std::collections::BTreeMap<String, String> {
    let label = |n| (text(n, LABEL_KEY_BYTES_MAX), text(n, LABEL_VALUE_BYTES_MAX));
    (0..LABELS_MAX).map(label).collect()
}

/// Returns the unique key of the task with this id.
pub(crate) fn unique(id: u64, on_conflict: OnConflict) -> Option<Box<Unique>> {
    let (key, on_conflict) = (id.to_string(), on_conflict.into());
    Some(Box::new(Unique { key, on_conflict, ..Unique::default() }))
}

pub(crate) fn batch(queue: &str, tasks: impl IntoIterator<Item = NewTask>) -> Enqueue {
    Enqueue {
        queue: queue.into(),
        tasks: tasks.into_iter().collect(),
        create_queue: true,
        if_annotation: None,
    }
}

pub(crate) fn enqueue(queue: &str, tasks: impl IntoIterator<Item = NewTask>) -> Command {
    Command::Enqueue(batch(queue, tasks))
}

/// Submits a workflow in which each of the `last` tasks waits for all of the `first`.
pub(crate) fn fan_in(queue: &str, first: Vec<NewTask>, last: Vec<NewTask>) -> Command {
    let all: Vec<u32> = (0..).take(first.len()).collect();
    let first = first.into_iter().map(|task| (task, Vec::new()));
    let tasks = first.chain(last.into_iter().map(|task| (task, all.clone()))).enumerate();
    let member = |(position, (task, after)): (usize, _)| WorkflowTask {
        task_ref: format!("r{position}"),
        queue: queue.into(),
        task,
        after,
    };
    Command::SubmitWorkflow(SubmitWorkflow {
        tasks: tasks.map(member).collect(),
        create_queues: true,
        options: None,
    })
}

pub(crate) fn dequeue(queues: &[impl ToString], worker: Option<&str>) -> Dequeue {
    let (queues, worker) =
        (queues.iter().map(ToString::to_string).collect(), worker.map(Into::into));
    Dequeue { queues, max: DEQUEUE_MAX, worker, ..Dequeue::default() }
}

/// Returns the leases in the reply to a dequeue.
pub(crate) fn leases(result: &Result<Reply, Rejection>) -> Vec<Lease> {
    if let Ok(Reply::Dequeued(dequeued)) = result { dequeued.leases.clone() } else { Vec::new() }
}

pub(crate) fn settle(leases: &[Lease], action: &Action) -> Command {
    let item = |lease: &Lease| Settlement {
        task: lease.task,
        token: lease.token,
        action: Some(action.clone()),
        report: None,
    };
    Command::Settle(Settle { items: leases.iter().map(item).collect() })
}

pub(crate) fn transact(steps: impl IntoIterator<Item = Step>) -> Command {
    let operations = steps.into_iter().map(|step| Operation { step: Some(step) });
    Command::Transact(Transact { operations: operations.collect() })
}

/// Changes all tasks of all queues.
pub(crate) fn sweep(action: TaskAction) -> Command {
    Command::ChangeTasks(Box::new(ChangeTasks { action: action.into(), ..ChangeTasks::default() }))
}

pub(crate) fn set_priority(task: u64, priority: u32) -> Command {
    Command::ChangeTask(Box::new(ChangeTask {
        task,
        priority: Some(priority),
        ..Default::default()
    }))
}

pub(crate) fn set_fair(queue: &str, fair: bool) -> Command {
    let settings = QueueSettings { fair, ..QueueSettings::standard() };
    Command::PutQueue(Box::new(PutQueue {
        queue: queue.into(),
        settings,
        expected: None,
        if_absent: false,
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    }))
}

pub(crate) fn put_worker(
    name: &str,
    owner: &str,
    change: impl FnOnce(&mut WorkerSettings),
) -> Command {
    let mut settings = WorkerSettings { slots: 1_000, session_ms: 10_000, ..Default::default() };
    change(&mut settings);
    Command::PutWorker(Box::new(PutWorker { worker: name.into(), settings, owner: owner.into() }))
}

/// Appends records with values of this size.
pub(crate) fn append(lease: Lease, count: usize, bytes: usize) -> Command {
    let records = vec![Record { value: vec![b'1'; bytes].into(), ..Record::default() }; count];
    settle(&[lease], &Action::Extend(Extend { records, ..Extend::default() }))
}

/// Returns a settlement that adds chunks, each of which begins with its position in the lease.
pub(crate) fn emit(task: u64, token: u64, offset: u64, count: u64, bytes: usize) -> Settlement {
    let lines = (offset..offset + count).map(|position| format!("{position:<bytes$}\n"));
    let output = NewOutput { offset, chunks: lines.collect::<String>().into(), steps: Vec::new() };
    let report = Report { output: Some(Box::new(output)), ..Report::default() };
    let action = Some(Action::Extend(Extend::default()));
    Settlement { task, token, action, report: Some(Box::new(report)) }
}

pub(crate) fn children(Lease { task, token, .. }: Lease, enqueue: Enqueue) -> Command {
    Command::StartChildren(Box::new(StartChildren {
        task,
        token,
        enqueue,
        record: Record::default(),
    }))
}

pub(crate) fn wait(leases: &[Lease], signals: u32, outcomes: u32) -> Command {
    let wake = Some(Wake { signals, outcomes });
    settle(leases, &Action::Release(Release { delay_ms: HOUR_MS, wake, ..Release::default() }))
}
