use std::collections::BTreeMap;

use super::{AssignPolicy, Rate, TaskTypes};

/// Creates a queue or replaces its settings.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutQueue {
    /// Name of the queue: 1 to 80 characters of `A-Z a-z 0-9 . _ -`, not only dots.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// The complete new settings. They replace all old ones.
    #[prost(message, required, tag = "2")]
    pub settings: QueueSettings,
    /// If set, the command is rejected unless the queue exists and has these settings. This way,
    /// changes of single settings do not overwrite each other.
    #[prost(message, optional, tag = "3")]
    pub expected: Option<QueueSettings>,
    /// True to leave an existing queue as it is.
    #[prost(bool, tag = "4")]
    pub if_absent: bool,
    /// If set, the command is rejected unless the queue has this annotation.
    #[prost(message, optional, boxed, tag = "5")]
    pub if_annotation: Option<Box<Annotation>>,
    /// True to give `ttl_ms` to the tasks of the queue, unless theirs is longer than both values.
    #[prost(bool, tag = "6")]
    pub retroactive_ttl: bool,
    /// Changes the delay of tasks that the queue has.
    #[prost(message, optional, tag = "7")]
    pub delay: Option<DelayChange>,
}

/// An annotation that a command expects.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Annotation {
    /// Name of the annotation.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its value. A missing annotation counts as empty.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Gives another delay to the tasks that still wait for the end of a certain one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DelayChange {
    /// Time from the enqueue of these tasks to their earliest start.
    #[prost(uint64, tag = "1")]
    pub old_ms: u64,
    /// The time that replaces it, and every time between the two if it is shorter.
    #[prost(uint64, tag = "2")]
    pub new_ms: u64,
}

/// Settings of a queue. `Default` returns the protobuf defaults, which are mostly zero; use
/// [`QueueSettings::standard`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueueSettings {
    /// Default lease duration of its tasks.
    #[prost(uint64, tag = "1")]
    pub lease_ms: u64,
    /// Default number of failed attempts before a task is dead, or 0 for no limit.
    #[prost(uint32, tag = "2")]
    pub max_attempts: u32,
    /// Default backoff between attempts.
    #[prost(message, required, tag = "3")]
    pub retry: RetryPolicy,
    /// Maximum number of unfinished tasks.
    #[prost(uint64, optional, tag = "4")]
    pub max_tasks: Option<u64>,
    /// Maximum size of unfinished tasks in bytes: payloads, labels, locks and selectors.
    #[prost(uint64, optional, tag = "5")]
    pub max_bytes: Option<u64>,
    /// Retention of succeeded, cancelled and expired tasks.
    #[prost(uint64, tag = "6")]
    pub result_retention_ms: u64,
    /// Retention of dead tasks. Unlimited if not set.
    #[prost(uint64, optional, tag = "7")]
    pub dead_retention_ms: Option<u64>,
    /// Default time to live of its tasks, counted from their earliest start.
    #[prost(uint64, optional, tag = "8")]
    pub ttl_ms: Option<u64>,
    /// Maximum number of tasks that are leased at the same time.
    #[prost(uint64, optional, tag = "9")]
    pub max_concurrency: Option<u64>,
    /// Maximum rate of new leases.
    #[prost(message, optional, tag = "10")]
    pub rate: Option<Rate>,
    /// Maximum number of leased tasks per key. The default is 1, which also keeps the tasks of a
    /// key in order. Fair queues have no limit by default.
    #[prost(uint64, optional, tag = "11")]
    pub key_concurrency: Option<u64>,
    /// True to let keys take turns, regardless of the priority and age of their tasks.
    #[prost(bool, tag = "12")]
    pub fair: bool,
    /// Policy by which the leader assigns tasks to workers. If not set, workers must dequeue them.
    #[prost(oneof = "AssignPolicy", tags = "13, 14, 15")]
    pub assign: Option<AssignPolicy>,
    /// Default number of lost leases before a task is dead, or 0 for no limit.
    #[prost(uint32, tag = "16")]
    pub max_lost_leases: u32,
    /// Default maximum duration of an attempt. Unlimited if not set.
    #[prost(uint64, optional, tag = "17")]
    pub time_limit_ms: Option<u64>,
    /// Texts that have no effect, by name.
    #[prost(btree_map = "string, string", tag = "18")]
    pub annotations: BTreeMap<String, String>,
    /// Queue to which its tasks move when they die.
    #[prost(string, optional, tag = "19")]
    pub dead_letter_queue: Option<String>,
    /// The record of what workers have declared. A command without one keeps the stored record.
    #[prost(string, optional, tag = "20")]
    pub declared: Option<String>,
    /// Maximum rate of new leases for each key.
    #[prost(message, optional, tag = "21")]
    pub key_rate: Option<Rate>,
    /// The declared options of task types. A command without any keeps the stored ones.
    #[prost(message, optional, boxed, tag = "22")]
    pub types: Option<Box<TaskTypes>>,
    /// True if the leader refuses plain values, and workers that cannot open sealed ones.
    #[prost(bool, tag = "23")]
    pub sealed: bool,
}

impl QueueSettings {
    /// Returns the settings of a queue that is created without settings.
    pub const fn standard() -> Self {
        Self {
            lease_ms: 30_000,
            max_attempts: 25,
            retry: RetryPolicy {
                initial_ms: 1_000,
                multiplier_milli: 2_000,
                max_ms: 3_600_000,
                jitter_milli: 100,
            },
            max_tasks: None,
            max_bytes: None,
            result_retention_ms: 3_600_000,
            dead_retention_ms: None,
            ttl_ms: None,
            max_concurrency: None,
            rate: None,
            key_concurrency: None,
            fair: false,
            assign: None,
            max_lost_leases: 25,
            time_limit_ms: None,
            annotations: BTreeMap::new(),
            dead_letter_queue: None,
            declared: None,
            key_rate: None,
            types: None,
            sealed: false,
        }
    }
}

/// Deletes a queue with its tasks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteQueue {
    /// Queue to delete. The name can be reused at once.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// True to delete the queue even if it contains unfinished or dead tasks. If false, such a
    /// queue is not deleted and the command is rejected.
    #[prost(bool, tag = "2")]
    pub force: bool,
}

/// Pauses or resumes a queue. A paused queue leases no tasks; everything else continues.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PauseQueue {
    /// Queue to pause or resume.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// True to pause, false to resume.
    #[prost(bool, tag = "2")]
    pub paused: bool,
    /// If set, only the tasks with this key are meant. A named limit stores their pause.
    #[prost(string, optional, tag = "3")]
    pub key: Option<String>,
}

/// Exponential backoff with jitter: `initial * multiplier^(attempt - 1)`, at most `max`, then
/// changed randomly by up to `jitter` in either direction. See
/// <https://aws.amazon.com/builders-library/timeouts-retries-and-backoff-with-jitter/>.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct RetryPolicy {
    /// Backoff after the first attempt.
    #[prost(uint64, tag = "1")]
    pub initial_ms: u64,
    /// Growth per attempt in thousandths, from 1,000 to 100,000. 2,000 doubles the backoff.
    #[prost(uint32, tag = "2")]
    pub multiplier_milli: u32,
    /// Longest backoff before jitter.
    #[prost(uint64, tag = "3")]
    pub max_ms: u64,
    /// Maximum random change, in thousandths of the backoff. From 0 to 1,000.
    #[prost(uint32, tag = "4")]
    pub jitter_milli: u32,
}
