//! The permission to change a schedule.

use ferry_api::Code;
use ferry_core::Rejection;
use ferry_core::rejection::ScheduleNotFound;
use ferry_types::Permission;

use super::{CommandCheck, Denied};
use crate::response::ApiError;

impl CommandCheck<'_> {
    /// Rejects a new schedule with the name of one that the caller may not change.
    pub(super) fn replaced_schedule(&self, schedule: &str) -> Result<(), Denied> {
        let queue = self.machine.queue_of_schedule(schedule);
        if queue.is_none_or(|queue| self.grants.allows(Permission::Manage, queue)) {
            return Ok(());
        }
        let detail = "the schedule exists and belongs to another queue; use another name";
        Err(Denied::Forbidden(ApiError::new(Code::Forbidden, detail)))
    }

    pub(super) fn schedule(&self, schedule: &str) -> Result<(), Denied> {
        let Some(queue) = self.machine.queue_of_schedule(schedule) else { return Ok(()) };
        match self.grants.sees(Permission::Manage, queue)? {
            true => Ok(()),
            false => {
                let missing = ScheduleNotFound { schedule: schedule.into() };
                Err(Denied::Missing(Rejection::ScheduleNotFound(missing)))
            }
        }
    }
}
