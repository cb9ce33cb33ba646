use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use crate::{NodeActivity, TaskSource};

/// A system that can be measured.
///
/// Queue names consist of `bench-` and up to 32 characters from `a-z`, `0-9` and `-`. Payloads are
/// printable ASCII without quotes and backslashes, so that they can be copied into a JSON string.
pub trait Target: Send + Sync + 'static {
    type Producer: Producer;
    type Worker: Worker;

    /// Name of the system, as shown in the results.
    fn name(&self) -> &str;

    /// Creates a queue that is replicated to all nodes, with the strongest durability available.
    fn create_queue(&self, queue: &str) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Deletes a queue and its tasks.
    fn delete_queue(&self, queue: &str) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Connects a producer to the leader of the queue, or to another node if there is no leader.
    fn producer(
        &self,
        queue: &str,
    ) -> impl Future<Output = Result<Self::Producer, RequestError>> + Send;

    /// Connects a worker that dequeues up to `max` tasks at a time.
    fn worker(
        &self,
        queue: &str,
        max: usize,
    ) -> impl Future<Output = Result<Self::Worker, RequestError>> + Send;

    /// Returns the process ids of the nodes, or an empty list if they do not run on this machine.
    fn processes(&self) -> impl Future<Output = Vec<u32>> + Send;

    /// Returns the process id of the node that leads all queues, if it runs on this machine.
    fn leader_process(&self) -> impl Future<Output = Option<u32>> + Send {
        async { None }
    }

    /// Returns recent work of the nodes that can delay requests, if the system reports it.
    fn activities(&self) -> impl Future<Output = Result<Vec<NodeActivity>, RequestError>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Kills the leader of the queue with SIGKILL. Does not wait for a new leader.
    ///
    /// # Errors
    /// If the leader cannot be killed, for example because this program did not start it.
    fn kill_leader(&self, queue: &str) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Freezes the leader of the queue with SIGSTOP.
    ///
    /// # Errors
    /// If the leader cannot be frozen.
    fn freeze_leader(&self, _queue: &str) -> impl Future<Output = Result<(), RequestError>> + Send {
        async { Err(RequestError::new("this target cannot be frozen")) }
    }

    /// Restarts the killed or frozen node and waits until it has caught up.
    fn restart_killed(&self, queue: &str) -> impl Future<Output = Result<(), RequestError>> + Send;
}

/// A client that enqueues tasks.
pub trait Producer: Send + 'static {
    /// Enqueues a task and waits until it is durable.
    fn enqueue(&mut self, payload: &Bytes)
    -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Enqueues a task with an idempotency key and waits until it is durable. After a failure, the
    /// caller repeats the call with the same key, possibly on another producer.
    fn enqueue_with_key(
        &mut self,
        key: &str,
        payload: &Bytes,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Enqueues the tasks of `source` as fast as the protocol allows: in batches, or without
    /// waiting for each confirmation. Returns when the source is empty and all tasks are confirmed.
    ///
    /// # Errors
    /// If the caller has to reconnect. Other failures are reported to [`TaskSource::failed`].
    fn enqueue_all(
        &mut self,
        source: &TaskSource,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;
}

/// A client that dequeues tasks.
pub trait Worker: Send + 'static {
    /// Completes the tasks of the previous call and dequeues new ones, in one request if the
    /// protocol allows it. Waits up to `wait` for the first task. Calls `handle` with each payload
    /// and returns the number of tasks.
    ///
    /// # Errors
    /// If the request fails, or the system reports that a task could not be completed.
    fn dequeue(
        &mut self,
        wait: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> impl Future<Output = Result<usize, RequestError>> + Send;

    /// Completes the tasks of the last call and closes the connection.
    fn close(self) -> impl Future<Output = Result<(), RequestError>> + Send;
}

/// Explains why a request failed. The results contain the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RequestError(Box<str>);

impl RequestError {
    pub fn new(message: impl fmt::Display) -> Self {
        Self(message.to_string().into())
    }
}
