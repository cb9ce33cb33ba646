//! Keeps a task that crashes its workers from taking other tasks with it.
//!
//! A task that has lost several leases is a suspect. No process gets it beside another task that has
//! lost one.

use std::time::Duration;

use ferry_types::TaskId;

use super::ApplyContext;
use crate::EventName;
use crate::machine::task::Task;

/// Bounds of the backoff, which grows with the age of the obstacle's lease.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
const REASON: &str = "waits to run apart from other tasks whose workers have died";

impl ApplyContext<'_> {
    /// Makes a ready task back off if the process of a worker must not get it. Returns true if so.
    pub(crate) fn keep_apart(&mut self, id: TaskId, worker: Option<&str>) -> bool {
        let Some(delay) = worker.and_then(|worker| self.time_apart(id, worker)) else {
            return false;
        };
        let now = self.machine.now();
        self.change_task(id, EventName::Changed, |task| {
            task.change_past_leases(|past| past.declined_token = past.tokens.last().copied());
            task.set_error(Some(REASON));
            task.back_off(now + delay, now);
        });
        true
    }

    fn time_apart(&self, id: TaskId, worker: &str) -> Option<Duration> {
        let (tasks, queues) = (&self.machine.tasks, &self.machine.queues);
        let task = tasks.get(id).filter(|task| task.lost_leases() > 0)?;
        // A suspect runs alone, so one task stands for all.
        let obstacle = tasks.get(queues.workers.first_with_loss_beside(worker)?)?;
        let is_suspect = |task: &Task| {
            task.is_suspect(queues.get(task.queue).map_or(0, |it| it.settings.max_lost_leases))
        };
        let age = self.machine.now().saturating_since(obstacle.last_lease()?.started_at());
        // Tasks return at different times.
        let eighths = 8 + u32::try_from(id.get() % 16).ok()?;
        (is_suspect(task) || is_suspect(obstacle))
            .then(|| age.clamp(BACKOFF_MIN, BACKOFF_MAX) * eighths / 8)
    }
}
