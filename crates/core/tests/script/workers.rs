use std::collections::BTreeMap;

use ferry_core::command::{
    Assign, AssignPolicy, Assignment, BestFit, EndSessions, LeastLoaded, PutWorker, Requirements,
    Session, WorkerSettings,
};
use ferry_core::reply::{
    Assigned, AssignedItem, AssignmentOutcome, SessionsEnded, WorkerDrained, WorkerPut,
};
use ferry_core::{Machine, ScanStep};
use ferry_types::{TaskId, Timestamp};

use super::parse::list;
use super::print::leases;
use super::units::time;
use super::words::Words;

pub(super) fn put(words: &mut Words) -> PutWorker {
    let worker = words.next();
    let settings = WorkerSettings {
        queues: words.option("queues").map(|text| list(&text)).unwrap_or_default(),
        slots: words.parsed("slots").unwrap_or(1),
        resources: words.option("resources").map(|text| resources(&text)).unwrap_or_default(),
        labels: words.option("labels").map(|text| labels(&text)).unwrap_or_default(),
        session_ms: words.duration("session").unwrap_or(10_000),
        process: String::new(),
    };
    PutWorker { worker, settings, owner: words.option("owner").unwrap_or_default() }
}

/// Parses `w:1 v:2`.
pub(super) fn sessions(text: &str) -> EndSessions {
    EndSessions { sessions: text.split_whitespace().map(session).collect() }
}

/// Parses `t1:w:1 t2:v:2`.
pub(super) fn assign(text: &str) -> Assign {
    let item = |text: &str| {
        let (task, to) = text.split_once(':').expect("assignments are TASK:WORKER:SESSION");
        let task: TaskId = task.parse().unwrap_or_else(|_| panic!("{task} is not an id"));
        Assignment { task: task.get(), to: session(to) }
    };
    Assign { items: text.split_whitespace().map(item).collect() }
}

fn session(text: &str) -> Session {
    let (worker, session) = text.split_once(':').expect("sessions are WORKER:NUMBER");
    let session = session.parse().unwrap_or_else(|_| panic!("{session} is not a number"));
    Session { worker: worker.into(), session }
}

/// Parses `cpu:2,gpu:1`.
pub(super) fn resources(text: &str) -> BTreeMap<String, u64> {
    let amount = |text: String| text.parse().unwrap_or_else(|_| panic!("{text} is not an amount"));
    labels(text).into_iter().map(|(name, text)| (name, amount(text))).collect()
}

/// Parses `zone:a,disk:ssd`.
pub(super) fn labels(text: &str) -> BTreeMap<String, String> {
    let pair = |text: &str| {
        let (name, value) = text.split_once(':').expect("labels are NAME:VALUE");
        (name.into(), value.into())
    };
    text.split(',').map(pair).collect()
}

pub(super) fn policy(text: &str) -> AssignPolicy {
    match text {
        "least_loaded" => AssignPolicy::LeastLoaded(LeastLoaded {}),
        "best_fit" => AssignPolicy::BestFit(BestFit {}),
        label => AssignPolicy::Spread(label.into()),
    }
}

pub(super) fn drained(drained: &WorkerDrained) -> String {
    let is_draining = drained.status.as_ref().is_some_and(|status| status.row.draining);
    let state = if is_draining { "draining" } else { "resumed" };
    format!("{state} leases={}", drained.leases)
}

pub(super) fn worker_put(put: &WorkerPut) -> String {
    format!("{} session={}", if put.created { "created" } else { "replaced" }, put.session)
}

pub(super) fn ended(SessionsEnded { seen, ended, leases }: &SessionsEnded) -> String {
    format!("ended {ended} of {seen} leases={leases}")
}

pub(super) fn assigned(assigned: &Assigned) -> String {
    assigned.items.iter().map(assigned_item).collect::<Vec<_>>().join(", ")
}

fn assigned_item(item: &AssignedItem) -> String {
    match item.outcome.expect("items have an outcome") {
        AssignmentOutcome::Leased(lease) => leases(&[lease]).join(""),
        AssignmentOutcome::Refused(refused) => {
            let at = refused.not_before_ms.map(|at| format!(" before {}", time(at)));
            format!("rejected: {}{}", refused.reason(), at.unwrap_or_default())
        }
    }
}

/// Formats requirements as `cpu:2,zone=a`.
pub(super) fn requirements_text(requirements: &Requirements) -> String {
    let Requirements { resources, selector } = requirements;
    let resources = resources.iter().map(|(name, amount)| format!("{name}:{amount}"));
    let selector = selector.iter().map(|(label, value)| format!("{label}={value}"));
    resources.chain(selector).collect::<Vec<_>>().join(",")
}

/// Formats a worker and its leases.
pub(super) fn status(machine: &Machine, name: &str) -> String {
    let Some(worker) = machine.worker(name) else { return "no worker".into() };
    let held: Vec<String> = worker.held.iter().map(TaskId::to_string).collect();
    let used = Requirements::new(worker.used.clone(), BTreeMap::new());
    let used = used.map_or("nothing".into(), |used| requirements_text(&used));
    let draining = if worker.draining { " draining" } else { "" };
    let (session, free) = (worker.session, worker.free_slots());
    let held = if held.is_empty() { "nothing".into() } else { held.join(",") };
    format!("session={session}{draining} holds {held} uses {used} free={free}")
}

/// Lists the candidates for assignment. Assumes that the workers have capacity for `fitting` tasks
/// of each type with the same requirements.
pub(super) fn candidates(machine: &Machine, words: &mut Words) -> String {
    let queue = words.next();
    let now = words.duration("at").map_or(machine.now(), Timestamp::from_millis);
    let fitting: usize = words.parsed("fitting").unwrap_or(usize::MAX);
    let (mut visited, mut counts) = (Vec::new(), BTreeMap::<_, usize>::new());
    let not_before = machine.scan_candidates(&queue, now, |task| {
        let count = counts.entry((task.task_type, task.resources, task.selector)).or_default();
        *count += 1;
        if *count > fitting {
            return ScanStep::NoWorker;
        }
        visited.push(task.id.to_string());
        ScanStep::Assigned
    });
    let more = not_before.map(|at| format!("more at {}", time(at.as_millis())));
    visited.extend(more);
    if visited.is_empty() { "nothing".into() } else { visited.join(", ") }
}
