//! Registered workers and their capacity.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::command::{
    Assign, Assignment, DrainWorker, EndSessions, PutWorker, Session, WorkerSettings,
};
use ferry_core::rejection::{WorkerNotFound, WorkerTaken};
use ferry_core::reply::{
    Assigned, AssignedItem, AssignmentOutcome, Lease, NotAssigned, NotAssignedReason,
    SessionsEnded, WorkerDeleted, WorkerDrained, WorkerPut, WorkerStatus,
};
use ferry_core::row::WorkerRow;
use ferry_core::{Rejection, Reply, StateName};

use super::order::has_lease;
use super::{Reference, Task};

#[derive(Clone)]
pub(crate) struct Worker {
    session: u64,
    pub(super) settings: WorkerSettings,
    pub(super) draining: bool,
    owner: String,
}

/// The worker for which a task is selected.
#[derive(Clone, Copy)]
pub(crate) enum Requester<'a> {
    Unregistered,
    Registered(&'a str),
    AnyWorker,
}

/// State of a worker, for the comparison with the state machine.
#[derive(Debug, PartialEq)]
pub(crate) struct WorkerState {
    pub(crate) name: String,
    pub(crate) session: u64,
    pub(crate) settings: WorkerSettings,
    pub(crate) draining: bool,
    pub(crate) owner: String,
    pub(crate) used: BTreeMap<String, u64>,
    pub(crate) held: BTreeSet<u64>,
}

/// Returns the amount of each resource that a task needs.
pub(super) fn resources(task: &Task) -> impl Iterator<Item = (&String, &u64)> {
    task.row.requirements.iter().flat_map(|needed| &needed.resources)
}

impl Reference {
    pub(crate) fn requester<'a>(&self, worker: Option<&'a str>) -> Requester<'a> {
        let registered = worker.filter(|name| self.workers.contains_key(*name));
        registered.map_or(Requester::Unregistered, Requester::Registered)
    }

    /// Returns false if a dequeue only shares its name with a registered worker.
    pub(crate) fn acts_for(&self, name: &str, api_key: &str, queues: &[String]) -> bool {
        let registered = self.workers.get(name).filter(|worker| worker.settings.session_ms > 0);
        let Some(Worker { owner, .. }) = registered else { return true };
        let may_consume = |queue: &String| self.may_consume(owner, queue);
        owner == api_key || (api_key.is_empty() && queues.iter().all(may_consume))
    }

    pub(crate) fn has_capacity_for(&self, requester: Requester<'_>) -> bool {
        let Requester::Registered(name) = requester else { return true };
        let Worker { settings, draining, .. } = &self.workers[name];
        !draining && self.held_by(name).count() < settings.slots as usize
    }

    pub(crate) fn is_draining(&self, name: Option<&str>) -> bool {
        name.and_then(|name| self.workers.get(name)).is_some_and(|it| it.draining)
    }

    pub(crate) fn gets_assignments(&self, name: Option<&str>) -> bool {
        let worker = name.and_then(|name| self.workers.get(name));
        let mut served = worker.into_iter().flat_map(|it| &it.settings.queues);
        served.any(|it| self.queues.get(it).is_some_and(|it| it.settings.assign.is_some()))
    }

    /// Checks resources and labels, but not slots.
    pub(crate) fn meets(&self, task: &Task, requester: Requester<'_>) -> bool {
        match requester {
            Requester::Unregistered => task.row.requirements.is_none(),
            Requester::Registered(name) => {
                self.has_selected_labels(task, name) && self.has_resources(task, name)
            }
            Requester::AnyWorker => true,
        }
    }

    pub(super) fn has_selected_labels(&self, task: &Task, worker: &str) -> bool {
        let labels = &self.workers[worker].settings.labels;
        let mut selector = task.row.requirements.iter().flat_map(|needed| &needed.selector);
        selector.all(|(label, value)| labels.get(label) == Some(value))
    }

    fn has_resources(&self, task: &Task, worker: &str) -> bool {
        let used = self.used_by(worker);
        resources(task).all(|(resource, amount)| {
            let all = self.workers[worker].settings.resources.get(resource).unwrap_or(&0);
            used.get(resource).unwrap_or(&0) + amount <= *all
        })
    }

    /// Returns the leased tasks of a worker's session.
    fn held_by(&self, worker: &str) -> impl Iterator<Item = &Task> {
        let session = self.workers[worker].session;
        let is_of = move |task: &&Task| {
            let is_held_by_worker = task.row.worker.as_deref() == Some(worker);
            has_lease(task)
                && is_held_by_worker
                && !task.row.has_namesake
                && task.row.token > Some(session)
        };
        self.tasks.iter().filter(is_of)
    }

    pub(crate) fn held_in_process_of(&self, worker: &str) -> impl Iterator<Item = &Task> {
        let own = self.workers.get(worker).filter(|it| !it.settings.process.is_empty());
        let shares = move |other: &Worker| {
            own.is_some_and(|it| {
                (&it.owner, &it.settings.process) == (&other.owner, &other.settings.process)
            })
        };
        self.workers
            .iter()
            .filter(move |(_, other)| shares(other))
            .flat_map(|(name, _)| self.held_by(name))
    }

    pub(super) fn used_by(&self, worker: &str) -> BTreeMap<String, u64> {
        let mut used = BTreeMap::<String, u64>::new();
        for (resource, amount) in self.held_by(worker).flat_map(resources) {
            *used.entry(resource.clone()).or_default() += amount;
        }
        used.retain(|_, amount| *amount > 0);
        used
    }

    pub(crate) fn worker_states(&self) -> Vec<WorkerState> {
        let state = |(name, worker): (&String, &Worker)| WorkerState {
            name: name.clone(),
            session: worker.session,
            settings: worker.settings.clone(),
            draining: worker.draining,
            owner: worker.owner.clone(),
            used: self.used_by(name),
            held: self.held_by(name).map(|task| task.row.id).collect(),
        };
        self.workers.iter().map(state).collect()
    }

    pub(crate) fn put_worker(&mut self, put: PutWorker) -> Result<Reply, Rejection> {
        let PutWorker { worker, settings, owner: caller } = put;
        let owner = self.workers.get(&worker).map(|worker| worker.owner.clone());
        if owner.as_ref().is_some_and(|owner| !caller.is_empty() && *owner != caller) {
            return Err(Rejection::WorkerTaken(WorkerTaken { worker }));
        }
        self.forget_if_not_registered(&worker);
        let owner = self.workers.get(&worker).map_or(caller, |worker| worker.owner.clone());
        let old = self.workers.get(&worker).map(|worker| worker.session);
        self.last_token += u64::from(old.is_none());
        let session = old.unwrap_or(self.last_token);
        let put = Worker { session, settings, draining: false, owner };
        self.workers.insert(worker.clone(), put);
        let status = Some(Box::new(self.worker_status(&worker)));
        Ok(Reply::WorkerPut(WorkerPut { created: old.is_none(), session, status }))
    }

    fn worker_status(&self, name: &str) -> WorkerStatus {
        let Worker { session, settings, draining, owner } = self.workers[name].clone();
        WorkerStatus {
            row: WorkerRow { worker: name.into(), session, settings, draining, owner },
            leases: self.held_by(name).count() as u64,
            used: self.used_by(name),
        }
    }

    pub(crate) fn drain_worker(&mut self, drain: &DrainWorker) -> Result<Reply, Rejection> {
        let DrainWorker { worker: name, resume } = drain;
        if !resume && !self.workers.contains_key(name) {
            self.last_token += 1;
            let (session, settings) = (self.last_token, WorkerSettings::default());
            let drained = Worker { session, settings, draining: true, owner: String::new() };
            self.workers.insert(name.clone(), drained);
        }
        self.workers.get_mut(name).ok_or_else(|| not_found(name))?.draining = !resume;
        let status = self.worker_status(name);
        if *resume {
            self.forget_if_not_registered(name);
        }
        let (leases, status) = (status.leases, Some(Box::new(status)));
        Ok(Reply::WorkerDrained(WorkerDrained { leases, status }))
    }

    /// Removes a worker that was only stored because it was draining.
    fn forget_if_not_registered(&mut self, name: &str) {
        self.workers.retain(|other, worker| other != name || worker.settings.session_ms > 0);
    }

    pub(crate) fn delete_worker(&mut self, name: &str) -> Result<Reply, Rejection> {
        if !self.workers.contains_key(name) {
            return Err(not_found(name));
        }
        let leases = self.remove_worker(name, "worker deleted");
        Ok(Reply::WorkerDeleted(WorkerDeleted { leases }))
    }

    pub(crate) fn end_sessions(&mut self, EndSessions { sessions }: &EndSessions) -> Reply {
        let mut reply = SessionsEnded { seen: sessions.len() as u32, ..SessionsEnded::default() };
        for Session { worker, session } in sessions {
            if self.workers.get(worker).is_some_and(|is_visible| is_visible.session == *session) {
                reply.ended += 1;
                reply.leases += self.remove_worker(worker, "session ended");
            }
        }
        Reply::SessionsEnded(reply)
    }

    fn remove_worker(&mut self, name: &str, error: &str) -> u64 {
        let held: Vec<u64> = self.held_by(name).map(|task| task.row.id).collect();
        let token_after_loss = |task: &Task| {
            task.row.token.filter(|_| task.row.lost_leases > 0 && !task.is_queue_deleted())
        };
        let culprit = self.held_by(name).filter_map(token_after_loss).min();
        for id in &held {
            let task = self.task(*id);
            let is_bystander = token_after_loss(task) > culprit
                && task.row.past_leases.as_ref().is_some_and(|it| it.declined_token.is_some())
                && {
                    let own =
                        task.row.options.attempt_limits.as_ref().and_then(|it| it.max_lost_leases);
                    (1..=task.row.lost_leases + 1)
                        .contains(&own.unwrap_or(self.settings(*id).max_lost_leases))
                };
            let decline = ferry_core::command::Nack {
                delay_ms: Some(0),
                decline_ms: Some(u64::MAX),
                ..Default::default()
            };
            let (is_queue_deleted, is_leased) =
                (task.is_queue_deleted(), task.is(StateName::Leased));
            match (is_queue_deleted, is_leased) {
                (true, _) => {}
                (false, true) if self.is_overdue(*id) => _ = self.fail_at_time_limit(*id),
                (false, true) if is_bystander => _ = self.decline(*id, &decline),
                (false, true) => _ = self.expire_lease(*id, error),
                (false, false) => self.end_cancelled_lease(*id),
            }
            self.update_turns();
        }
        self.workers.remove(name);
        held.len() as u64
    }

    pub(crate) fn assign(&mut self, Assign { items }: &Assign) -> Reply {
        let mut outcomes = Vec::new();
        for item in items {
            outcomes.push(match self.assign_one(item) {
                Ok(lease) => AssignmentOutcome::Leased(lease),
                Err((reason, not_before_ms)) => {
                    let reason = reason.into();
                    AssignmentOutcome::Refused(NotAssigned { reason, not_before_ms })
                }
            });
            self.update_turns();
        }
        let items = outcomes.into_iter().map(|outcome| AssignedItem { outcome: Some(outcome) });
        Reply::Assigned(Assigned { items: items.collect() })
    }

    fn assign_one(
        &mut self,
        Assignment { task: id, to }: &Assignment,
    ) -> Result<Lease, (NotAssignedReason, Option<u64>)> {
        let Some(worker) = self.workers.get(&to.worker).filter(|w| w.session == to.session) else {
            return Err((NotAssignedReason::SessionEnded, None));
        };
        let is_visible = |task: &&Task| task.row.id == *id && !task.is_queue_deleted();
        let Some(task) = self.tasks.iter().find(is_visible) else {
            return Err((NotAssignedReason::TaskNotFound, None));
        };
        let is_too_late = task.row.ttl_ends_at_ms.is_some_and(|end| end <= self.now);
        let assigns = self.queues[&task.queue].settings.assign.is_some();
        let at = self.not_before(task);
        let reason = if worker.draining {
            NotAssignedReason::Draining
        } else if !task.is(StateName::Ready) || is_too_late {
            NotAssignedReason::NotReady
        } else if !assigns || !worker.settings.queues.contains(&task.queue) {
            NotAssignedReason::NotServed
        } else if !self.is_available(task, &task.queue) {
            NotAssignedReason::HeldBack
        } else if at > self.now {
            return Err((NotAssignedReason::HeldBack, Some(at)));
        } else if !self.has_capacity_for(Requester::Registered(&to.worker)) {
            NotAssignedReason::NoSlot
        } else if !self.has_selected_labels(task, &to.worker) {
            NotAssignedReason::NotSelected
        } else if !self.has_resources(task, &to.worker) {
            NotAssignedReason::NoResources
        } else if self.keep_apart(*id, Some(&to.worker)) {
            return Err((NotAssignedReason::HeldBack, Some(self.now)));
        } else {
            let lease = self.lease(*id, None, Some(to.worker.clone()), false);
            self.consume_dispatch_budget(*id);
            return Ok(lease);
        };
        Err((reason, None))
    }
}

fn not_found(worker: &str) -> Rejection {
    Rejection::WorkerNotFound(WorkerNotFound { worker: worker.into() })
}
