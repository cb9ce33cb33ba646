//! A state machine that checks itself. After every entry it verifies the invariants and the
//! effects, and that the stored rows restore the same state.

mod events;
mod output;
mod records;
mod spilled;
mod stored;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ferry_core::command::{Record, RecordKind, StartOver};
use ferry_core::row::{AuditRow, ReportRow};
use ferry_core::{Applied, Availability, Change, Effect, Entry, Machine, WorkerView};
use ferry_types::{LogIndex, TaskId};
use stored::Stored;

/// A state machine with the rows that a node would store.
#[derive(Default)]
pub(crate) struct CheckedMachine {
    pub(crate) machine: Machine,
    index: u64,
    events_max: u64,
    stored: Stored,
}

impl CheckedMachine {
    /// Applies the next entry and checks the results.
    pub(crate) fn apply(&mut self, mut entry: Entry) -> Applied {
        self.search_errors(&mut entry);
        self.index += 1;
        let before = self.machine.now();
        let firing = self.machine.next_firing();
        let (at_ms, proposals) = (entry.at_ms, entry.proposals.len());
        self.events_max = entry.limits.events_max;
        let (availability, active_queues) = (self.availability(), self.active_queues());
        let mut applied = self.machine.apply(LogIndex::new(self.index), entry);
        self.fill_replies(&mut applied.outcomes);

        assert_eq!(applied.outcomes.len(), proposals, "the number of outcomes is wrong");
        assert_eq!(
            self.machine.now().as_millis(),
            before.as_millis().max(at_ms),
            "the time is wrong (I1)"
        );
        self.machine.check().unwrap_or_else(|error| panic!("{error}"));
        self.check_effects(&applied.effects, &availability);
        self.check_queue_deleted_effects(&applied.effects, &active_queues);
        self.check_firing_effects(&applied.effects, firing);
        self.stored.store(&applied.changes);
        assert!(self.stored.restored() == self.machine, "the rows do not restore the state");
        self.stored.check_separate_rows();
        self.check_spilled_rows();
        self.check_small_tasks(&applied.changes);
        self.check_events(&applied.changes);
        let last_audit = self.audit().last().map_or(0, |row| row.number);
        assert_eq!(self.machine.last_audit(), last_audit);
        applied
    }

    /// Passes over the next entry, and checks the rows.
    #[allow(dead_code, reason = "only some of the tests that include this module use it")]
    pub(crate) fn reject(&mut self, entry: &Entry) -> Vec<Change> {
        self.index += 1;
        let changes = self.machine.reject(entry);
        self.stored.store(&changes);
        assert!(self.stored.restored() == self.machine, "the rows do not restore the state");
        changes
    }

    /// Replaces the state machine with one that is restored from its rows.
    pub(crate) fn restart(&mut self) {
        self.machine = self.stored.restored();
    }

    /// Continues as a cluster that was restored at this time.
    #[allow(dead_code, reason = "only some of the tests that include this module use it")]
    pub(crate) fn mark_restored(&mut self, now_ms: u64) {
        let restored = self.machine.counters_from(0, ferry_types::Timestamp::from_millis(now_ms));
        self.stored.counters.iter_mut().for_each(|it| it.restored_at_ms = restored.restored_at_ms);
        self.restart();
    }

    pub(crate) fn result(&self, id: TaskId) -> Option<&Bytes> {
        self.stored.results.get(&id)
    }

    pub(crate) fn report(&self, id: TaskId) -> Option<&ReportRow> {
        let past = self.stored.tasks.get(&id)?.past_leases.as_ref();
        self.stored.reports.get(&(id, past.map_or(0, |it| it.earlier_reports % 10)))
    }

    #[allow(dead_code, reason = "only some of the tests that include this module use it")]
    pub(crate) fn records(&self, task: u64) -> Vec<Record> {
        match self.stored.tasks.get(&TaskId::new(task)).map(|row| row.record_span()) {
            Some(span) => span.select(self.stored.read_records(task, span)),
            None => self
                .stored
                .records
                .get(&task)
                .into_iter()
                .flat_map(|it| it.values().cloned())
                .collect(),
        }
    }

    /// Returns the command that a leader would propose now. It drops the first `taken` signals.
    #[allow(dead_code, reason = "only some of the tests that include this module use it")]
    pub(crate) fn start_over(&self, task: u64, taken: usize) -> StartOver {
        let row = &self.stored.tasks[&TaskId::new(task)];
        let signals = self.records(task).into_iter().filter(|it| it.kind() == RecordKind::Signal);
        StartOver {
            task,
            token: row.token.unwrap_or(0),
            payload: "[2]".into(),
            taken: Vec::new(),
            read: Some(row.durable.as_deref().copied().unwrap_or_default()),
            signals: signals.skip(taken).collect(),
        }
    }

    /// Returns the number of rows that belong to queues and tasks.
    #[allow(dead_code, reason = "only some of the tests that include this module use it")]
    pub(crate) fn rows_of_queues(&self) -> usize {
        self.stored.rows_of_queues()
    }

    /// Returns the audit log, oldest row first.
    pub(crate) fn audit(&self) -> impl Iterator<Item = &AuditRow> {
        self.stored.audit.values()
    }

    /// Returns the queues with available tasks, for each kind of requester.
    fn availability(&self) -> QueueAvailability {
        let queues = self.active_queues();
        let is_available = |offer| offer != Some(Availability::Unavailable);
        let to = |worker: Option<&str>| {
            let given =
                queues.iter().filter(|name| is_available(self.machine.availability(name, worker)));
            given.cloned().collect::<BTreeSet<_>>()
        };
        let of_worker = |worker: WorkerView<'_>| (worker.name.into(), to(Some(worker.name)));
        let any_worker = queues
            .iter()
            .filter(|name| is_available(self.machine.availability_to_any_worker(name)));
        QueueAvailability {
            any_worker: any_worker.cloned().collect(),
            unregistered: to(None),
            workers: self.machine.workers(None).map(of_worker).collect(),
        }
    }

    fn active_queues(&self) -> BTreeSet<String> {
        let queues = self.machine.queues(None, usize::MAX).into_iter();
        queues.map(|queue| queue.name.to_string()).collect()
    }

    /// Checks that there is an effect for each deleted queue.
    fn check_queue_deleted_effects(&self, effects: &[Effect], active_queues: &BTreeSet<String>) {
        let is_notified = |name: &String| {
            effects.iter().any(
                |effect| matches!(effect, Effect::QueueDeleted { queue } if queue.as_str() == name),
            )
        };
        let active_queues_now = self.active_queues();
        assert!(
            active_queues.difference(&active_queues_now).all(is_notified),
            "no effect for a deleted queue: {active_queues:?} to {active_queues_now:?}"
        );
    }

    fn check_effects(&self, effects: &[Effect], availability: &QueueAvailability) {
        let mut woken = BTreeSet::new();
        let mut workers_notified = BTreeSet::new();
        for effect in effects {
            match effect {
                Effect::TasksAvailable { queue, tasks } => {
                    let view = self
                        .machine
                        .queue(queue.as_str())
                        .expect("dequeues are only woken for existing queues");
                    let ready = view.counts.ready;
                    assert!(
                        (1..=ready).contains(tasks),
                        "{ready} tasks are ready, but {tasks} dequeues are woken"
                    );
                    assert!(woken.insert(queue.to_string()), "{queue} is woken twice");
                }
                Effect::WorkerCapacityChanged { worker } => {
                    assert!(workers_notified.insert(worker.as_str()), "{worker} is notified twice");
                    assert!(self.machine.worker(worker).is_some(), "{worker} is not registered");
                }
                Effect::WorkerRemoved { worker } => {
                    assert!(workers_notified.insert(worker.as_str()), "{worker} is notified twice");
                    assert!(self.machine.worker(worker).is_none(), "{worker} is still registered");
                }
                Effect::LeaseExpired { worker } => {
                    assert!(
                        woken.is_empty() && workers_notified.is_empty(),
                        "the expired lease of {worker} must come first"
                    );
                }
                Effect::TaskCompleted { worker, .. } => {
                    let has_capacity = workers_notified.contains(worker.as_str());
                    assert!(has_capacity, "{worker} completed a task but got no capacity");
                }
                Effect::QueueDeleted { .. } | Effect::NextFiringChanged { .. } => {}
            }
        }
        let availability_now = self.availability();
        let woken_for = |before: &BTreeSet<String>, now: &BTreeSet<String>| {
            now.difference(before).all(|name| woken.contains(name))
        };
        let unregistered = woken_for(&availability.unregistered, &availability_now.unregistered);
        assert!(unregistered, "only {woken:?} are woken, but {availability_now:?} have tasks");
        for (name, now) in &availability_now.workers {
            let before = availability.workers.get(name).unwrap_or(&availability.unregistered);
            let is_notified = workers_notified.contains(name.as_str()) || woken_for(before, now);
            assert!(
                is_notified,
                "{name} can get tasks of {now:?}, but only {woken:?} and {workers_notified:?} are notified"
            );
        }
        assert!(
            woken.is_subset(&availability_now.any_worker),
            "{woken:?} are woken, but only {availability_now:?} have available tasks"
        );
    }

    fn check_firing_effects(&self, effects: &[Effect], before: Option<ferry_types::Timestamp>) {
        let events = effects.iter().filter_map(|effect| {
            if let Effect::NextFiringChanged { at } = effect { Some(*at) } else { None }
        });
        let next = self.machine.next_firing().filter(|at| Some(*at) != before);
        assert!(events.eq(next), "the effect does not match the next firing");
    }
}

/// Names of the queues with available tasks.
#[derive(Debug)]
struct QueueAvailability {
    any_worker: BTreeSet<String>,
    unregistered: BTreeSet<String>,
    workers: BTreeMap<String, BTreeSet<String>>,
}
