//! Explains in sentences why tasks wait. They name only tasks and limits that the caller may read.

use std::time::Duration;

use ferry_api::routes;
use ferry_api::{WaitReason, WaitsFor};
use ferry_core::row::Durable;
use ferry_core::{Hold, Machine, StateName};
use ferry_types::limits::DELAY_MAX;
use ferry_types::{Permission, TaskId, Timestamp};

use crate::access::Grants;

/// Returns the reason why no task of a queue is leased, unless one can be.
pub(crate) fn queue_waits_for(
    machine: &Machine,
    grants: &Grants<'_>,
    queue: &str,
    now: Timestamp,
) -> Option<WaitsFor> {
    if machine.queue(queue)?.counts.ready == 0 {
        return None;
    }
    let waits_for = match machine.hold_of_queue(queue) {
        Some(hold) => describe(machine, grants, hold, now),
        None => no_worker(machine, queue, now)?,
    };
    if grants.allows(Permission::Read, queue) {
        return Some(waits_for);
    }
    Some(because(waits_for.reason, "The details need the permission read for the queue.".into()))
}

/// Returns the reason why a task waits, if it does.
pub(crate) fn task_waits_for(
    machine: &Machine,
    grants: &Grants<'_>,
    id: TaskId,
    now: Timestamp,
) -> Option<WaitsFor> {
    if let Some(hold) = machine.hold_of_task(id) {
        return Some(describe(machine, grants, hold, now));
    }
    let task = machine.task(id).filter(|task| task.state == StateName::Ready)?;
    no_worker(machine, task.queue.as_str(), now)
}

fn because(reason: WaitReason, message: String) -> WaitsFor {
    WaitsFor { reason, message, task: None, name: None, until: None }
}

fn in_step(until: Timestamp, durable: &Durable, now: Timestamp) -> WaitsFor {
    if durable.room.is_some() {
        let message = format!(
            "Its children or successors wait for free memory or disk space, which dead tasks also take. It tries again {} at the latest.",
            at(until, now)
        );
        return WaitsFor { until: Some(until), ..because(WaitReason::Time, message) };
    }
    let awaited = durable.wake.outcomes.saturating_sub(durable.outcomes);
    let awaits_all = awaited == durable.unfinished_children();
    let children = match if awaits_all { durable.child_tasks().1 } else { awaited } {
        0 => None,
        1 => Some("1 child".to_owned()),
        count => Some(format!("{count} children")),
    };
    let signal = (durable.wake.signals > 0).then(|| "a signal".to_owned());
    let events = signal.into_iter().chain(children).collect::<Vec<_>>().join(" or ");
    // A wait without a timeout has the longest delay.
    let has_end = events.is_empty() || until < now + DELAY_MAX / 2;
    let message = match (events.is_empty(), has_end) {
        (true, _) => format!("It sleeps, and continues {}.", at(until, now)),
        (false, true) => format!("It waits for {events}, or continues {}.", at(until, now)),
        (false, false) => format!("It waits for {events}."),
    };
    WaitsFor { until: has_end.then_some(until), ..because(WaitReason::Time, message) }
}

fn describe(machine: &Machine, grants: &Grants<'_>, hold: Hold, now: Timestamp) -> WaitsFor {
    // Dependencies and holders of locks can be in any queue.
    let is_readable = |task: &TaskId| {
        let queue = machine.queue_of_task(*task);
        queue.is_some_and(|queue| grants.allows(Permission::Read, queue.as_str()))
    };
    match hold {
        Hold::NotDue(until) => WaitsFor {
            until: Some(until),
            ..because(WaitReason::Time, format!("It is due {}.", at(until, now)))
        },
        Hold::Step(until, durable) => in_step(until, &durable, now),
        Hold::Dependencies(tasks) => WaitsFor {
            task: tasks.iter().copied().find(is_readable),
            ..because(
                WaitReason::Dependencies,
                format!("It depends on {}.", list(&tasks, is_readable)),
            )
        },
        Hold::DeadDependency(task) => {
            let task = Some(task).filter(is_readable);
            let name = task.map_or("a task of another queue".into(), |task| task.to_string());
            let message = format!("It depends on {name}, which is dead and must be retried.");
            WaitsFor { task, ..because(WaitReason::Dependencies, message) }
        }
        Hold::Work(task) => {
            let task = task.filter(is_readable);
            let name = task.map_or("another task".into(), |task| running(machine, task, now));
            let message = format!("It waits until all work of the failed job has ended: {name}.");
            WaitsFor { task, ..because(WaitReason::Dependencies, message) }
        }
        Hold::Reserved(task) => {
            let task = Some(task).filter(is_readable);
            let name = task.map_or("a task of another queue".into(), |task| task.to_string());
            let message = format!("It leaves a lock to {name}, which has waited for longer.");
            WaitsFor { task, ..because(WaitReason::Lock, message) }
        }
        Hold::Paused => because(WaitReason::Paused, "The queue is paused.".into()),
        Hold::PausedKey(key) => {
            let message = format!("The key {key} is paused.");
            WaitsFor { name: Some(key), ..because(WaitReason::Paused, message) }
        }
        Hold::Concurrency(max) => because(
            WaitReason::Concurrency,
            format!("The queue allows {max} leased tasks at a time, and has as many."),
        ),
        Hold::Rate(until) => WaitsFor {
            until: Some(until),
            ..because(
                WaitReason::Rate,
                format!("The rate limit of the queue allows the next task {}.", at(until, now)),
            )
        },
        Hold::KeyRate(key, until) => {
            let message =
                format!("The rate limit of the key {key} allows its next task {}.", at(until, now));
            WaitsFor { name: Some(key), until: Some(until), ..because(WaitReason::Rate, message) }
        }
        Hold::Limit(..) if grants.check_route(routes::GET_LIMIT.access).is_err() => {
            because(WaitReason::Limit, "A limit is reached.".into())
        }
        Hold::Limit(name, until) => {
            let message = match until {
                Some(until) => format!("The limit {name} allows the next task {}.", at(until, now)),
                None => format!("The limit {name} is reached."),
            };
            WaitsFor { name: Some(name), until, ..because(WaitReason::Limit, message) }
        }
        Hold::Key(key, task) => {
            let message = match task {
                Some(task) => format!(
                    "Tasks with the key {key} run one after another: {} comes first.",
                    running(machine, task, now)
                ),
                None => format!("A task with the key {key} has started, and continues first."),
            };
            WaitsFor { task, name: Some(key), ..because(WaitReason::Key, message) }
        }
        Hold::Lock(lock, task) => {
            let task = Some(task).filter(is_readable);
            let holder = match task {
                Some(task) => running(machine, task, now),
                None => "a task of another queue".into(),
            };
            let message = format!("The lock {lock} is held by {holder}.");
            WaitsFor { task, name: Some(lock), ..because(WaitReason::Lock, message) }
        }
        Hold::CrowdedLock(lock) => {
            let message = format!("Too many other kinds of tasks wait for the lock {lock}.");
            WaitsFor { name: Some(lock), ..because(WaitReason::Lock, message) }
        }
        Hold::Requirements => because(
            WaitReason::Worker,
            "No registered worker has the labels and resources that it needs.".into(),
        ),
        Hold::Behind(task) => WaitsFor {
            task: Some(task),
            ..because(WaitReason::Order, format!("Other tasks come first; the next is {task}."))
        },
    }
}

/// Returns a reason if no worker has leased tasks of the queue recently.
fn no_worker(machine: &Machine, queue: &str, now: Timestamp) -> Option<WaitsFor> {
    let is_idle = machine.traffic(queue, now).is_some_and(|traffic| traffic.workers == 0)
        && machine.queue(queue).is_some_and(|view| view.counts.leased == 0);
    let message =
        "No worker has taken tasks from the queue in the last 5 minutes, or all have left.";
    is_idle.then(|| because(WaitReason::Worker, message.into()))
}

/// Returns a task with its worker and the time since its lease began.
fn running(machine: &Machine, id: TaskId, now: Timestamp) -> String {
    let lease = machine.task(id).and_then(|task| Some((task.lease?, task.started_at?)));
    let Some((lease, started_at)) = lease else { return format!("task {id}") };
    let time = words(now.saturating_since(started_at));
    let hangs = if machine.is_stopping(id) { ", although it should have stopped" } else { "" };
    match lease.worker {
        Some(worker) => format!("task {id}, which worker {worker} has run for {time}{hangs}"),
        None => format!("task {id}, which has run for {time}{hangs}"),
    }
}

fn at(until: Timestamp, now: Timestamp) -> String {
    format!("in {}", words(until.saturating_since(now)))
}

fn list(tasks: &[TaskId], is_readable: impl Fn(&TaskId) -> bool) -> String {
    let names: Vec<_> =
        tasks.iter().filter(|task| is_readable(task)).map(TaskId::to_string).collect();
    let rest = match names.len() {
        0 => "tasks of other queues",
        count if count < tasks.len() => ", and on tasks of other queues",
        Hold::DEPENDENCIES_MAX => " and perhaps others",
        _ => "",
    };
    names.join(", ") + rest
}

/// Formats a duration for a sentence, in its largest unit.
fn words(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (count, unit) = match seconds {
        0..60 => (seconds.max(1), "second"),
        60..3_600 => (seconds / 60, "minute"),
        3_600..172_800 => (seconds / 3_600, "hour"),
        _ => (seconds / 86_400, "day"),
    };
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}
