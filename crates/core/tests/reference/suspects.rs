//! No process gets a suspect beside another task that has lost a lease.

use ferry_core::{EventName, StateName};

use super::{Reference, Task};

impl Reference {
    /// Returns true if the task backs off.
    pub(crate) fn keep_apart(&mut self, id: u64, worker: Option<&str>) -> bool {
        let beside = worker.into_iter().flat_map(|worker| self.held_in_process_of(worker));
        let obstacle =
            beside.filter(|task| task.row.lost_leases > 0).min_by_key(|task| task.row.id);
        let task = self.task(id);
        let Some(obstacle) = obstacle.filter(|_| task.row.lost_leases > 0) else { return false };
        if !self.is_suspect(task) && !self.is_suspect(obstacle) {
            return false;
        }
        let age = self.now - obstacle.row.started_at_ms.expect("it is leased");
        let due = self.now + age.clamp(500, 15_000) * (8 + id % 16) / 8;
        let task = self.task_mut(id);
        let past = task.row.past_leases.get_or_insert_default();
        past.declined_token = past.tokens.last().copied();
        task.row.last_error =
            Some("waits to run apart from other tasks whose workers have died".into());
        (task.jitter, task.row.run_at_ms) = (0, Some(due));
        self.change_state(id, EventName::Changed, StateName::Retrying);
        true
    }

    /// The limit of a deleted queue does not count.
    fn is_suspect(&self, task: &Task) -> bool {
        let own = task.row.options.attempt_limits.as_ref().and_then(|own| own.max_lost_leases);
        let of_queue =
            self.queues.get(&task.queue).map_or(0, |queue| queue.settings.max_lost_leases);
        task.row.lost_leases >= 3
            || (1..=task.row.lost_leases + 2).contains(&own.unwrap_or(of_queue))
    }
}
