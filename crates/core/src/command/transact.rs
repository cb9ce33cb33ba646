use super::{Ack, Cancel, Enqueue, Nack};

/// Executes all operations or none. Each operation sees the changes of earlier operations.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transact {
    /// 1 to 1,000 operations, executed in order.
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
}

/// An operation of a transaction.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Operation {
    /// Always set. A transaction that contains an empty operation is rejected.
    #[prost(oneof = "Step", tags = "1, 2, 3, 4, 5")]
    pub step: Option<Step>,
}

/// The kinds of operations in a transaction.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Step {
    /// Adds tasks to a queue.
    #[prost(message, tag = "1")]
    Enqueue(Enqueue),
    /// Completes a task.
    #[prost(message, tag = "2")]
    Ack(LeaseAck),
    /// Reports a failed attempt.
    #[prost(message, tag = "3")]
    Nack(LeaseNack),
    /// Cancels a task.
    #[prost(message, tag = "4")]
    Cancel(Cancel),
    /// Continues only if a task is in the given state.
    #[prost(message, tag = "5")]
    Require(Require),
}

/// An ack within a transaction.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseAck {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of the lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Result of the task.
    #[prost(message, required, tag = "3")]
    pub ack: Ack,
}

/// A nack within a transaction.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaseNack {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of the lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Error message and backoff.
    #[prost(message, required, tag = "3")]
    pub nack: Nack,
}

/// Rejects the transaction unless a task is in the given state.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Require {
    /// Id of the task to check. It must exist.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// The required state.
    #[prost(enumeration = "crate::state::StateName", tag = "2")]
    pub state: i32,
}

impl Transact {
    /// Returns the tasks that it acks.
    pub fn acked(&self) -> impl Iterator<Item = u64> {
        self.operations.iter().filter_map(|it| {
            if let Some(Step::Ack(ack)) = &it.step { Some(ack.task) } else { None }
        })
    }

    pub fn enqueues(&self) -> impl Iterator<Item = &Enqueue> {
        self.operations.iter().filter_map(|it| {
            if let Some(Step::Enqueue(enqueue)) = &it.step { Some(enqueue) } else { None }
        })
    }
}
