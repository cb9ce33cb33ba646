//! Statistics of each queue. Each node collects its own; they are not part of the replicated state.

mod rates;
mod traffic;
mod types;

use ferry_types::Timestamp;

use crate::event::EventName;
use crate::machine::task::Task;
use crate::row::TaskEvent;
use crate::state::StateName;
use crate::view::QueueTotals;
use rates::Rates;

pub(crate) use traffic::Traffic;
pub(crate) use types::{TypeCount, TypeStats};

#[derive(Debug)]
pub(crate) struct QueueStats {
    pub(crate) rates: Rates,
    pub(crate) traffic: Traffic,
    pub(crate) totals: QueueTotals,
}

/// An event that changes the statistics.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Count {
    /// Tasks were enqueued. `ready` is the number of them that can be leased immediately.
    Enqueued {
        tasks: u64,
        ready: u64,
    },
    /// An existing task became ready.
    Ready,
    Acked {
        started_at: Option<Timestamp>,
    },
    Nacked {
        started_at: Option<Timestamp>,
    },
}

impl QueueStats {
    pub(crate) fn new(now: Timestamp) -> Self {
        let (rates, totals) = (Rates::default(), QueueTotals::default());
        Self { rates, traffic: Traffic::new(now), totals }
    }

    pub(crate) fn count(&mut self, now: Timestamp, count: Count) {
        match count {
            Count::Enqueued { tasks, ready } => {
                self.rates.count(now, tasks, 0);
                if ready > 0 {
                    self.traffic.record_arrivals(now, ready);
                }
            }
            Count::Ready => self.traffic.record_arrivals(now, 1),
            Count::Acked { started_at } => {
                self.rates.count(now, 0, 1);
                started_at.into_iter().for_each(|at| self.traffic.record_service(now, at));
            }
            Count::Nacked { started_at } => {
                started_at.into_iter().for_each(|at| self.traffic.record_service(now, at));
            }
        }
    }
}

/// Data about a task, collected just before it is leased, for the statistics of its queue.
pub(crate) struct PickupSample {
    pub(crate) queue: u32,
    /// Start of the wait. `None` for retries and tasks with dependencies.
    pub(crate) due: Option<Timestamp>,
}

impl PickupSample {
    pub(crate) fn new(task: &Task) -> Self {
        let has_dependencies = !task.depends_on().is_empty();
        let is_known = task.attempt == 0 && !has_dependencies;
        Self { queue: task.queue, due: is_known.then(|| task.due().max(task.enqueued_at)) }
    }
}

/// Returns true if the event counts as an arrival: an existing task became ready. Tasks that return
/// to the queue after a release or an expired lease do not count.
pub(crate) fn became_ready(event: &TaskEvent) -> bool {
    event.state == i32::from(StateName::Ready)
        && matches!(
            event.event(),
            EventName::Due
                | EventName::Nacked
                | EventName::Retried
                | EventName::Redriven
                | EventName::RunNow
                | EventName::Unblocked
        )
}

/// Counts the events of a queue.
pub(crate) fn totals(events: &[TaskEvent]) -> QueueTotals {
    let mut totals = QueueTotals::default();
    for event in events {
        let is_dead = event.state == i32::from(StateName::Dead);
        match event.event() {
            EventName::Enqueued => totals.enqueued += 1,
            EventName::Leased => totals.started += 1,
            EventName::Acked => totals.completed += 1,
            EventName::Nacked | EventName::LeaseExpired => {
                totals.failed += 1;
                totals.dead += u64::from(is_dead);
            }
            EventName::Unknown
            | EventName::Due
            | EventName::Extended
            | EventName::Released
            | EventName::Cancelled
            | EventName::Expired
            | EventName::Retried
            | EventName::RunNow
            | EventName::Redriven
            | EventName::Unblocked
            | EventName::Removed
            | EventName::DependencyEnded
            | EventName::Changed => {}
        }
    }
    totals
}
