//! A task waits in a durable step, or for room.

use std::time::Duration;

use ferry_types::TaskId;

use super::accepted;
use crate::EventName;
use crate::command::{Release, Wake};
use crate::machine::apply::ApplyContext;
use crate::machine::task::TaskState;
use crate::reply::Accepted;

impl ApplyContext<'_> {
    /// Ends the lease of a task without counting it. The task is ready at once if it has reached a
    /// total, so a record that its worker has not seen wakes it too (I14).
    pub(super) fn begin_wait(&mut self, id: TaskId, release: Release, wake: Wake) -> Accepted {
        let Release { delay_ms, room, .. } = release;
        let (now, mut reply) = (self.machine.now(), Accepted::default());
        self.change_task(id, EventName::Released, |task| {
            task.keep_token();
            task.attempt -= 1;
            task.forget_declines();
            task.forget_losses();
            if !task.lacks_stored_death() {
                task.forget_passes();
            }
            task.reschedule(TaskState::Scheduled, now + Duration::from_millis(delay_ms));
            task.set_wake(Some(wake));
            task.durable_mut().room = room;
            if delay_ms == 0 || task.is_woken() {
                task.reschedule(TaskState::Ready, now);
            }
            reply = accepted(id, task.state().name(), task.attempt);
        });
        reply
    }

    /// Ends the lease of a task without counting it. The task keeps its position and its key.
    pub(super) fn back_off_for_room(&mut self, id: TaskId, release: Release) -> Accepted {
        let (now, mut reply) = (self.machine.now(), Accepted::default());
        self.change_task(id, EventName::Released, |task| {
            task.keep_token();
            task.attempt -= 1;
            task.set_due(now + Duration::from_millis(release.delay_ms));
            task.set_state(TaskState::Retrying);
            task.durable_mut().room = release.room;
            reply = accepted(id, task.state().name(), task.attempt);
        });
        reply
    }
}
