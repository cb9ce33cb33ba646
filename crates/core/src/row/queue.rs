//! Rows of queues, and of the rules that order their tasks.

use std::collections::BTreeMap;

use crate::command::{ChangeTasks, DelayChange, LimitSettings, QueueSettings, Rate};
use crate::rejection::StateCounts;

/// A queue and its settings. Its tasks refer to it by number.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueRow {
    /// Number of the queue. It is never reused.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Name of the queue. A deleted queue may have the same name as a newer one.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Settings from the last `PutQueue`, or the default settings.
    #[prost(message, required, tag = "3")]
    pub settings: QueueSettings,
    /// True if the queue was deleted. Its row stays until its last task is removed.
    #[prost(bool, tag = "4")]
    pub deleted: bool,
    /// A paused queue leases no tasks.
    #[prost(bool, tag = "5")]
    pub paused: bool,
    /// Time at which the token bucket of the rate limit is full again, in nanoseconds since the
    /// epoch.
    #[prost(uint64, tag = "6")]
    pub full_at_ns: u64,
    /// In a fair queue, the turn that all tasks without a key share.
    #[prost(uint64, optional, tag = "7")]
    pub keyless_turn: Option<u64>,
    /// Set while a change of `fair` or `key_concurrency` has not reached all keys.
    #[prost(message, optional, boxed, tag = "8")]
    pub old_key_rules: Option<Box<OldKeyRules>>,
    /// Set while a change of `key_rate` has not reached the buckets from this key on.
    #[prost(string, optional, tag = "9")]
    pub old_key_rates_from: Option<String>,
    /// Changes that have not reached all tasks: at most one of each kind.
    #[prost(message, repeated, tag = "10")]
    pub retimings: Vec<Retiming>,
    /// The latest moves with a rate out of this queue, newest first. Only the first one can be running.
    #[prost(message, repeated, tag = "11")]
    pub paced_moves: Vec<PacedMove>,
    /// The free and the taken places of its pipelines that have debts, by their first stage.
    #[prost(btree_map = "uint32, uint64", tag = "12")]
    pub places: BTreeMap<u32, u64>,
    /// A full disk has removed tasks that have finished before this time, or 0.
    #[prost(uint64, tag = "13")]
    pub complete_since_ms: u64,
}

/// A move with a rate. Tasks stay in their queue until their turn.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PacedMove {
    /// The command, with its progress. The filter is dropped at the end.
    #[prost(message, required, tag = "1")]
    pub change: ChangeTasks,
    /// Time of the command.
    #[prost(uint64, tag = "2")]
    pub started_at_ms: u64,
    /// Time of the next step. Not set after the end.
    #[prost(uint64, optional, tag = "3")]
    pub next_at_ms: Option<u64>,
    /// Tasks of the queue before the first step.
    #[prost(message, required, tag = "4")]
    pub before: StateCounts,
    /// Tasks of the queue after the latest step.
    #[prost(message, required, tag = "5")]
    pub after: StateCounts,
    /// True if a task stayed, because the API key may not use its target.
    #[prost(bool, tag = "6")]
    pub denied: bool,
    /// True if it has ended because its target was deleted.
    #[prost(bool, tag = "7")]
    pub lost_target: bool,
    /// True if another command has ended it.
    #[prost(bool, tag = "8")]
    pub cancelled: bool,
    /// True while it waits for room in a target. From format level 4.
    #[prost(bool, tag = "9")]
    pub waits_for_room: bool,
}

impl PacedMove {
    /// Returns the number of tasks that have moved.
    pub fn moved(&self) -> u64 {
        self.change.from.map_or(0, |from| from.done)
    }
}

/// A change of the delays, the times to live or the declarations in a queue, and the tasks that it has not reached.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Retiming {
    /// Id of the last visited task.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// First id after the tasks to visit.
    #[prost(uint64, tag = "2")]
    pub before: u64,
    /// Set for a change of delays.
    #[prost(message, optional, tag = "3")]
    pub delay: Option<DelayChange>,
    /// Otherwise, the new time to live. Unlimited if not set.
    #[prost(uint64, optional, tag = "4")]
    pub ttl_ms: Option<u64>,
    /// Tasks with a longer time to live keep it. Unlimited if not set.
    #[prost(uint64, optional, tag = "5")]
    pub up_to_ms: Option<u64>,
    /// True for a change of what tasks inherit, which needs none of these times.
    #[prost(bool, tag = "6")]
    pub of_declarations: bool,
}

/// The settings that some keys of a queue still follow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OldKeyRules {
    /// The last key that follows the new settings. Keys are updated in alphabetical order.
    #[prost(string, optional, tag = "1")]
    pub updated: Option<String>,
    /// The previous value of `fair`.
    #[prost(bool, tag = "2")]
    pub fair: bool,
    /// The previous value of `key_concurrency`.
    #[prost(uint64, optional, tag = "3")]
    pub key_concurrency: Option<u64>,
}

/// The turn of a key in a fair queue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyTurnRow {
    /// Number of the queue, as in its `QueueRow`.
    #[prost(uint32, tag = "1")]
    pub queue: u32,
    /// Key whose tasks share the turn.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The key with the lowest turn is next.
    #[prost(uint64, tag = "3")]
    pub turn: u64,
}

/// The token bucket of a key. Deleted when it is full again, even if its queue is deleted earlier.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyBucketRow {
    /// Number of the queue, as in its `QueueRow`.
    #[prost(uint32, tag = "1")]
    pub queue: u32,
    /// Key whose tasks share the bucket.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The rate at which it fills.
    #[prost(message, required, tag = "3")]
    pub rate: Rate,
    /// Time at which it is full again, in nanoseconds since the epoch.
    #[prost(uint64, tag = "4")]
    pub full_at_ns: u64,
    /// True until an entry has noticed that it has a token again.
    #[prost(bool, tag = "5")]
    pub is_empty: bool,
}

/// A lock that was released, but not yet offered to the tasks that wait for it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReleasedLockRow {
    /// Name of the lock.
    #[prost(string, tag = "1")]
    pub lock: String,
}

/// A named limit.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LimitRow {
    /// Name of the limit, unique in the cluster.
    #[prost(string, tag = "1")]
    pub limit: String,
    /// Settings from the last `PutLimit`.
    #[prost(message, required, tag = "2")]
    pub settings: LimitSettings,
    /// Time at which the token bucket of the rate limit is full again, in nanoseconds since the
    /// epoch.
    #[prost(uint64, tag = "3")]
    pub full_at_ns: u64,
}
