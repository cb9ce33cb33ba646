use std::time::Duration;

use ferry_api::CheckedDequeue;
use ferry_core::Availability;
use ferry_replica::Replica;
use ferry_types::{LogIndex, QueueName, WorkerName};
use tokio::time::Instant;

use crate::access;
use crate::request::ApiRequest;
use crate::state::Services;
use crate::waiters::WaiterHandle;

/// The result of checking queues for tasks that a dequeue can lease.
pub(super) enum QueueCheck {
    Ready,
    /// No task can be leased. `rate_limited` contains the queues in which only a rate limit holds
    /// tasks back, and the times at which it allows the next task.
    Empty {
        index: LogIndex,
        rate_limited: Vec<(QueueName, Instant)>,
    },
    /// None of the queues exists. `queue` is the first one.
    UnknownQueue {
        index: LogIndex,
        queue: String,
    },
}

/// Checks `queues` for tasks that the worker can lease. If one of them may be rate limited,
/// `waiter` will wake the next waiter when it is dropped.
pub(super) fn check_queues(
    replica: &Replica,
    queues: &[QueueName],
    worker: Option<&str>,
    waiter: Option<&WaiterHandle>,
) -> QueueCheck {
    replica.view(|index, machine| {
        if let Some(first) = queues.first()
            && !queues.iter().any(|queue| machine.has_queue(queue.as_str()))
        {
            return QueueCheck::UnknownQueue { index, queue: first.as_str().to_owned() };
        }
        let (mut is_ready, mut rate_limited) = (false, Vec::new());
        for queue in queues {
            match machine.availability(queue.as_str(), worker) {
                None | Some(Availability::Unavailable) => {}
                Some(Availability::Available) => is_ready = true,
                Some(Availability::NotBefore(at)) => match replica.until(at) {
                    // The rate limit allows a task by the time of the next log entry.
                    Duration::ZERO => is_ready = true,
                    delay => rate_limited.push((queue.clone(), Instant::now() + delay)),
                },
            }
            if let Some(waiter) = waiter.filter(|_| machine.may_be_rate_limited(queue.as_str())) {
                waiter.wake_next_on_drop();
            }
        }
        if is_ready { QueueCheck::Ready } else { QueueCheck::Empty { index, rate_limited } }
    })
}

/// Wakes the next waiter of each queue that has tasks for other workers.
pub(super) fn wake_next_waiters(replica: &Replica, queues: &[QueueName], waiter: &WaiterHandle) {
    for queue in queues {
        let offer = replica.view(|_, machine| machine.availability_to_any_worker(queue.as_str()));
        if offer == Some(Availability::Available) {
            waiter.wake_next(queue);
        }
    }
}

/// Returns true if each of the queues is paused or does not exist.
pub(super) fn are_paused_or_missing(replica: &Replica, queues: &[QueueName]) -> bool {
    let mut names = queues.iter().map(QueueName::as_str);
    replica.view(|_, machine| names.all(|name| machine.is_paused(name) || !machine.has_queue(name)))
}

/// Returns the name of the worker if it is registered, and the caller may act for it.
pub(super) fn registered_worker(
    services: &Services,
    request: &ApiRequest,
    dequeue: &CheckedDequeue,
) -> Option<WorkerName> {
    let worker = dequeue.worker.as_ref()?;
    let is_own = access::view(services, request, |_, machine, grants| {
        let (name, queues) = (worker.as_str(), dequeue.queues.iter().map(QueueName::as_str));
        Ok(machine.worker(name).is_some() && !machine.is_namesake(name, grants.owner(), queues))
    });
    is_own.is_ok_and(|is_own| is_own).then(|| worker.clone())
}
