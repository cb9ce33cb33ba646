//! Workers that wait for tasks with long polls. Those that are not registered are in no replicated
//! state while they are idle, so only the leader knows them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ferry_types::limits::WORKERS_MAX;
use ferry_types::{QueueName, WorkerName};

/// Time after a poll in which its worker is expected to send the next one.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Time for which the queues of a worker that does not poll are kept. It may be running a long task.
const RETENTION: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(crate) struct Pollers(Mutex<Table>);

#[derive(Default)]
struct Table {
    by_name: BTreeMap<WorkerName, Entry>,
    pruned_at: Option<Instant>,
}

struct Entry {
    queues: Vec<QueueName>,
    polls: usize,
    last_at: Instant,
}

/// A worker that has polled.
pub(crate) struct Poller {
    /// The queues of its latest poll.
    pub(crate) queues: Vec<QueueName>,
    /// True only during a poll, so that a worker which has stopped is gone at once.
    pub(crate) is_polling: bool,
}

/// Counts a worker as polling until it is dropped.
pub(crate) struct Poll<'a> {
    pollers: &'a Pollers,
    worker: WorkerName,
}

impl Pollers {
    /// Records a poll. Returns `None` if there are too many workers to record another one.
    pub(crate) fn begin(&self, worker: &WorkerName, queues: &[QueueName]) -> Option<Poll<'_>> {
        let mut table = self.lock();
        if !table.by_name.contains_key(worker) {
            table.add(worker)?;
        }
        let entry = table.by_name.get_mut(worker)?;
        if entry.queues != queues {
            entry.queues = queues.to_vec();
        }
        entry.polls += 1;
        Some(Poll { pollers: self, worker: worker.clone() })
    }

    /// Returns the workers that `is_wanted` accepts. It gets the name, and true if the worker polls.
    pub(crate) fn find(
        &self,
        is_wanted: impl Fn(&WorkerName, bool) -> bool,
    ) -> Vec<(WorkerName, Poller)> {
        let poller = |(name, entry): (&WorkerName, &Entry)| {
            let is_polling = entry.polls > 0;
            let found = || (name.clone(), Poller { queues: entry.queues.clone(), is_polling });
            is_wanted(name, is_polling).then(found)
        };
        self.lock().by_name.iter().filter_map(poller).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        // No change to the table can panic halfway.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn add(&mut self, worker: &WorkerName) -> Option<()> {
        let now = Instant::now();
        // Some programs use a new name for each poll, so the table is not searched each time.
        if self.pruned_at.is_none_or(|at| now - at >= PAUSE_MAX) {
            let is_crowded = self.by_name.len() >= WORKERS_MAX / 2;
            let time = if is_crowded { PAUSE_MAX } else { RETENTION };
            self.by_name.retain(|_, entry| entry.has_polled_within(time, now));
            self.pruned_at = Some(now);
        }
        let entry = Entry { queues: Vec::new(), polls: 0, last_at: now };
        (self.by_name.len() < WORKERS_MAX).then(|| drop(self.by_name.insert(worker.clone(), entry)))
    }
}

impl Entry {
    fn has_polled_within(&self, time: Duration, now: Instant) -> bool {
        self.polls > 0 || now.saturating_duration_since(self.last_at) < time
    }
}

impl Drop for Poll<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.pollers.lock().by_name.get_mut(&self.worker) {
            entry.polls -= 1;
            entry.last_at = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: usize) -> WorkerName {
        format!("w{number}").parse().expect("the name is valid")
    }

    fn pause(pollers: &Pollers) {
        let mut table = pollers.lock();
        table.by_name.values_mut().for_each(|entry| entry.last_at -= PAUSE_MAX);
        table.pruned_at = None;
    }

    fn polling(pollers: &Pollers) -> usize {
        pollers.find(|_, is_polling| is_polling).len()
    }

    #[test]
    fn a_worker_polls_until_its_last_poll_ends() {
        let pollers = Pollers::default();
        let (first, second) = (pollers.begin(&name(1), &[]), pollers.begin(&name(1), &[]));
        drop(first);
        pause(&pollers);
        assert_eq!(polling(&pollers), 1);
        drop(second);
        assert_eq!((polling(&pollers), pollers.find(|_, _| true).len()), (0, 1));
    }

    #[test]
    fn the_table_is_bounded_and_makes_room_again() {
        let pollers = Pollers::default();
        (0..WORKERS_MAX).for_each(|number| drop(pollers.begin(&name(number), &[])));
        assert!(pollers.begin(&name(WORKERS_MAX), &[]).is_none());
        pause(&pollers);
        assert!(pollers.begin(&name(WORKERS_MAX), &[]).is_some());
        assert_eq!(pollers.find(|_, _| true).len(), 1);
    }
}
