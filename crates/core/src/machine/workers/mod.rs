//! Registered workers and their capacity.
//!
//! Session numbers and fencing tokens come from the same counter. A lease belongs to the worker's
//! current session if its token is larger than the session number, so tasks need not store the
//! session.

mod requester;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ferry_types::TaskId;

use crate::footprint::counted;
use crate::machine::task::Task;
use crate::row::WorkerRow;

pub(crate) use requester::Requester;
pub(crate) use worker::Worker;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Workers {
    by_session: BTreeMap<u64, Worker>,
    sessions: BTreeMap<Box<str>, u64>,
    /// Sessions of workers with free slots.
    available: BTreeSet<u64>,
    /// The leased tasks that have lost an earlier lease, by process.
    losses: BTreeSet<(Box<str>, TaskId)>,
    /// Total size of the large registrations.
    bytes: u64,
}

impl Workers {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_session.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_session.len()
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the current session number of a registered worker.
    pub(crate) fn session(&self, name: &str) -> Option<u64> {
        self.sessions.get(name).copied()
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&Worker> {
        self.by_session.get(self.sessions.get(name)?)
    }

    pub(crate) fn get(&self, session: u64) -> Option<&Worker> {
        self.by_session.get(&session)
    }

    pub(crate) fn change(&mut self, session: u64, change: impl FnOnce(&mut Worker)) {
        if let Some(worker) = self.by_session.get_mut(&session) {
            change(worker);
            if worker.free_slots() > 0 {
                self.available.insert(session);
            } else {
                self.available.remove(&session);
            }
        }
    }

    /// Returns the workers with free slots.
    pub(crate) fn available(&self) -> impl ExactSizeIterator<Item = (u64, &Worker)> {
        self.available.iter().map(|session| (*session, &self.by_session[session]))
    }

    /// Returns the workers, sorted by name, starting after `after`.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = (u64, &Worker)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let sessions = self.sessions.range::<str, _>((start, Bound::Unbounded));
        sessions.filter_map(|(_, session)| Some((*session, self.by_session.get(session)?)))
    }

    /// Adds a worker. Returns false if its name or session number was taken.
    pub(crate) fn insert(&mut self, session: u64, worker: Worker) -> bool {
        let name_is_new = self.sessions.insert(worker.name.clone(), session).is_none();
        self.bytes += counted(worker.settings.footprint());
        self.losses
            .extend(worker.with_losses.iter().filter_map(|id| Some((worker.process()?, *id))));
        let is_new = self.by_session.insert(session, worker).is_none();
        self.change(session, |_| {});
        is_new && name_is_new
    }

    pub(crate) fn remove(&mut self, session: u64) -> Option<Worker> {
        let worker = self.by_session.remove(&session)?;
        self.bytes -= counted(worker.settings.footprint());
        for loss in worker.with_losses.iter().filter_map(|id| Some((worker.process()?, *id))) {
            self.losses.remove(&loss);
        }
        self.available.remove(&session);
        self.sessions.remove(&worker.name);
        Some(worker)
    }

    /// Returns the session that holds the lease on a task, if its worker is registered.
    pub(crate) fn session_of(&self, task: &Task) -> Option<u64> {
        if self.is_empty() || !task.has_lease() || task.has_namesake {
            return None;
        }
        let lease = task.lease()?;
        let session = self.session(lease.worker.as_deref()?)?;
        (lease.token.get() > session).then_some(session)
    }

    /// Returns a task that has lost a lease, and is leased to the process of a worker.
    pub(crate) fn first_with_loss_beside(&self, worker: &str) -> Option<TaskId> {
        let first = (self.by_name(worker)?.process()?, TaskId::new(0));
        self.losses.range(&first..).next().filter(|it| it.0 == first.0).map(|it| it.1)
    }

    /// Moves the lease on a task from one session to another. `before` is `None` if the lease is
    /// new, and `after` if it has ended.
    pub(crate) fn move_lease(
        &mut self,
        (id, task): (TaskId, &Task),
        before: Option<u64>,
        after: Option<u64>,
    ) {
        if before == after {
            return;
        }
        let requirements = task.requirements();
        let requirements = requirements.map(|requirements| &**requirements);
        if let Some(session) = before {
            let mut process = None;
            self.change(session, |worker| {
                worker.remove_lease(id, requirements);
                process = worker.with_losses.remove(&id).then(|| worker.process()).flatten();
            });
            process.map(|process| self.losses.remove(&(process, id)));
        }
        if let Some(session) = after {
            let mut process = None;
            self.change(session, |worker| {
                worker.add_lease(id, requirements);
                if task.lost_leases() > 0 && worker.with_losses.insert(id) {
                    process = worker.process();
                }
            });
            self.losses.extend(process.map(|process| (process, id)));
        }
    }

    pub(crate) fn row(&self, name: &str) -> Option<WorkerRow> {
        let session = self.session(name)?;
        self.get(session).map(|worker| worker.to_row(session))
    }

    /// Returns a copy without leases; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let mut copy = Self::default();
        for (session, Worker { name, settings, draining, owner, .. }) in &self.by_session {
            let mut worker = Worker::new(name, settings.clone(), owner.clone().into());
            worker.draining = *draining;
            copy.insert(*session, worker);
        }
        copy
    }
}
