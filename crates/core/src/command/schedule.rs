use super::NewTask;

/// Creates or replaces a schedule. If the recurrence does not change, neither does the next firing,
/// unless this command ends a pause and the schedule does not catch up.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutSchedule {
    /// Name of the schedule, unique in the cluster.
    #[prost(string, tag = "1")]
    pub schedule: String,
    /// The complete new settings. They replace all old ones.
    #[prost(message, required, tag = "2")]
    pub settings: ScheduleSettings,
    /// Next firing, calculated by the leader. Ignored if the schedule keeps its next firing.
    #[prost(uint64, optional, tag = "3")]
    pub next_at_ms: Option<u64>,
}

/// Settings of a schedule: the times of its firings, and the task that each of them enqueues.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleSettings {
    /// Times of the firings. Always set.
    #[prost(oneof = "Recurrence", tags = "1, 2")]
    pub recurrence: Option<Recurrence>,
    /// Queue to which the tasks are added.
    #[prost(string, tag = "3")]
    pub queue: String,
    /// Template for the tasks. Each firing sets the earliest start.
    #[prost(message, required, tag = "4")]
    pub task: NewTask,
    /// True to skip a firing while the schedule's previous task is unfinished.
    #[prost(bool, tag = "5")]
    pub skips_overlap: bool,
    /// Handling of missed firings.
    #[prost(enumeration = "CatchUp", tag = "6")]
    pub catch_up: i32,
    /// Maximum random delay of a task after its firing.
    #[prost(uint64, tag = "7")]
    pub jitter_ms: u64,
    /// A paused schedule does not fire.
    #[prost(bool, tag = "8")]
    pub paused: bool,
    /// If the queue does not exist: true creates it with default settings, false skips the firing.
    #[prost(bool, tag = "9")]
    pub create_queue: bool,
    /// The record of who has declared it, and how. A command without one keeps the stored record.
    #[prost(string, optional, tag = "10")]
    pub declared: Option<String>,
}

/// Times at which a schedule fires. Only the leader calculates them; log entries contain the
/// results.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Recurrence {
    /// Times that match a cron expression.
    #[prost(message, tag = "1")]
    Cron(Cron),
    /// Fixed interval in milliseconds.
    #[prost(uint64, tag = "2")]
    EveryMs(u64),
}

/// A cron expression in a time zone.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Cron {
    /// Five fields, or six with seconds first.
    #[prost(string, tag = "1")]
    pub expression: String,
    /// Name from the IANA time zone database.
    #[prost(string, tag = "2")]
    pub timezone: String,
}

/// Handling of firings that were missed during a pause or an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CatchUp {
    /// Skip all missed firings.
    None = 0,
    /// Enqueue one task for all missed firings together.
    Latest = 1,
    /// Enqueue one task for each missed firing.
    All = 2,
    /// Like `Latest` after an outage, and like `None` after a pause.
    Outages = 3,
}

/// Enqueues the task of a schedule as one of its runs, even during a pause. The rule on overlaps applies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunSchedule {
    /// Name of an existing schedule. Otherwise the command is rejected.
    #[prost(string, tag = "1")]
    pub schedule: String,
}

/// Deletes a schedule. Tasks that it enqueued stay.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteSchedule {
    /// Name of an existing schedule. Otherwise the command is rejected.
    #[prost(string, tag = "1")]
    pub schedule: String,
}

/// Enqueues the task of the schedule's next firing, or skips the firing. Each firing takes effect
/// once, even if the leader proposes it again.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Fire {
    /// Schedule that fires.
    #[prost(string, tag = "1")]
    pub schedule: String,
    /// Generation of the schedule when the leader calculated the firing. The command is rejected if
    /// the schedule has been replaced since.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// Time of the firing.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// Time of the last firing that this command completes. Later than `at_ms` if it handles
    /// several missed firings at once.
    #[prost(uint64, tag = "4")]
    pub last_ms: u64,
    /// Time of the next firing, if there is one.
    #[prost(uint64, optional, tag = "5")]
    pub next_at_ms: Option<u64>,
    /// Earliest start of the task: `last_ms` plus jitter.
    #[prost(uint64, tag = "6")]
    pub run_at_ms: u64,
    /// True if the firing was missed. The `catch_up` setting then decides whether it enqueues a
    /// task.
    #[prost(bool, tag = "7")]
    pub missed: bool,
    /// True if nothing fires, and the next firing moves from `at_ms` to `next_at_ms`. Calendars
    /// need this after the offset to real time has changed.
    #[prost(bool, tag = "40")]
    pub only_moves: bool,
}

/// The firing that enqueued a task.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Firing {
    /// Schedule that enqueued the task.
    #[prost(string, tag = "1")]
    pub schedule: String,
    /// Time of the firing, without jitter.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
}
