//! The permission to settle a lease.

use ferry_core::Rejection;
use ferry_core::command::{Action, Settlement};
use ferry_core::rejection::LeaseNotFound;
use ferry_types::limits::RECORDS_MAX;
use ferry_types::{Permission, TaskId};

use super::{CommandCheck, Denied};
use crate::response::ApiError;

/// Task id of settlements that must fail, because the caller may not use the task. No task has it.
const NO_TASK: u64 = 0;

impl CommandCheck<'_> {
    pub(super) fn lease(&self, task: u64, token: u64) -> Result<(), Denied> {
        match self.sees_lease(task, token)? {
            true => Ok(()),
            false => Err(Denied::Missing(Rejection::LeaseNotFound(LeaseNotFound { task, token }))),
        }
    }

    /// Makes the settlements fail that the caller may not make, and leaves the others alone. The
    /// inner result is an error if all of them are forbidden.
    pub(super) fn settlements(
        &self,
        settlements: &mut [Settlement],
    ) -> Result<Result<(), ApiError>, Denied> {
        let (mut refused, mut errors) = (Vec::new(), Vec::new());
        let (count, mut confined) = (settlements.len(), 0);
        for settlement in settlements {
            if let Some(Action::Extend(extend)) = &mut settlement.action {
                confined += self.confine_records(settlement.task, &mut extend.records);
                // Their names have grown beyond the size of the request.
                if confined > RECORDS_MAX as usize {
                    let rule = format!("must add at most {RECORDS_MAX} records to dead letters");
                    return Err(ApiError::invalid("settle", rule).into());
                }
            }
            match self.sees_lease(settlement.task, settlement.token) {
                Ok(true) => continue,
                Ok(false) => {}
                Err(Denied::Forbidden(error)) => errors.push(error),
                Err(other) => return Err(other),
            }
            refused.push(settlement);
        }
        refused.into_iter().for_each(|settlement| settlement.task = NO_TASK);
        let are_all_forbidden = errors.len() == count;
        Ok(errors.into_iter().next().filter(|_| are_all_forbidden).map_or(Ok(()), Err))
    }

    /// A lease from before a move needs no permission for the new queue, because the state machine
    /// only answers that it is lost.
    fn sees_lease(&self, task: u64, token: u64) -> Result<bool, Denied> {
        let id = TaskId::new(task);
        match self.sees_task(Permission::Consume, task) {
            Ok(true) => Ok(true),
            _ if self.state_of(id).is_lease_of_other_queue(id, token) => Ok(!self.is_hidden(task)),
            denied => denied,
        }
    }
}
