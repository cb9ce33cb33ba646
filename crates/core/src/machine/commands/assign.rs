use ferry_types::TaskId;

use crate::command::{Assign, Assignment};
use crate::machine::apply::ApplyContext;
use crate::machine::queue::Admission;
use crate::machine::task::TaskState;
use crate::reply::{
    Assigned, AssignedItem, AssignmentOutcome, Lease, NotAssigned, NotAssignedReason,
};

impl ApplyContext<'_> {
    /// Leases tasks to the workers that the leader chose, in order and independently of each other.
    /// The leader may have had an outdated view, so each assignment is checked against the state
    /// (I12). Once the steps are used up, the rest are refused with a retry time of now (I11).
    pub(crate) fn assign(&mut self, command: Assign) -> Assigned {
        self.offer_released_locks();
        self.begin_part();
        let outcome = |assignment| match self.assign_one(&assignment) {
            Ok(lease) => AssignmentOutcome::Leased(lease),
            Err(refused) => AssignmentOutcome::Refused(refused),
        };
        let items = command.items.into_iter().map(outcome);
        Assigned { items: items.map(|outcome| AssignedItem { outcome: Some(outcome) }).collect() }
    }

    fn assign_one(&mut self, assignment: &Assignment) -> Result<Lease, NotAssigned> {
        let not_before_ms = Some(self.machine.now().as_millis());
        let plan_again = NotAssigned { not_before_ms, ..refused(NotAssignedReason::HeldBack) };
        if !self.has_steps_left() {
            return Err(plan_again);
        }
        let Assignment { task, to } = assignment;
        let id = TaskId::new(*task);
        let workers = &self.machine.queues.workers;
        let session = workers.session(&to.worker).filter(|session| *session == to.session);
        let worker = session.and_then(|session| workers.get(session));
        let worker = worker.ok_or_else(|| refused(NotAssignedReason::SessionEnded))?;
        let task = self.machine.known_task(id);
        let task = task.ok_or_else(|| refused(NotAssignedReason::TaskNotFound))?;
        let is_too_late = task.ttl_end().is_some_and(|end| end <= self.machine.now());
        let queue = self.machine.queues.any(task.queue);
        let is_served = worker.settings.queues.iter().any(|name| *name == queue.name.as_str());
        let require = |holds: bool, reason| if holds { Ok(()) } else { Err(refused(reason)) };

        require(!worker.draining, NotAssignedReason::Draining)?;
        let is_ready = matches!(task.state(), TaskState::Ready) && !is_too_late;
        require(is_ready, NotAssignedReason::NotReady)?;
        require(is_served && queue.settings.assign.is_some(), NotAssignedReason::NotServed)?;
        match self.machine.task_admission(id, task) {
            Admission::Allowed => {}
            Admission::Blocked => return Err(refused(NotAssignedReason::HeldBack)),
            Admission::NotBefore(at) => {
                let not_before_ms = Some(at.as_millis());
                return Err(NotAssigned { not_before_ms, ..refused(NotAssignedReason::HeldBack) });
            }
        }
        require(worker.free_slots() > 0, NotAssignedReason::NoSlot)?;
        let requirements = task.requirements();
        let has_selected_labels =
            requirements.is_none_or(|requirements| worker.has_selected_labels(requirements));
        require(has_selected_labels, NotAssignedReason::NotSelected)?;
        let has_resources =
            requirements.is_none_or(|requirements| worker.has_resources(requirements));
        require(has_resources, NotAssignedReason::NoResources)?;
        if self.keep_apart(id, Some(&to.worker)) {
            return Err(plan_again);
        }
        Ok(self.lease(id, None, Some(&to.worker), false, None, false))
    }
}

fn refused(reason: NotAssignedReason) -> NotAssigned {
    NotAssigned { reason: reason.into(), not_before_ms: None }
}
