use ferry_types::TaskId;

use crate::command::ScheduleSettings;
use crate::state::StateName;

/// A schedule and its progress.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScheduleRow {
    /// Name of the schedule, unique in the cluster.
    #[prost(string, tag = "1")]
    pub schedule: String,
    /// Settings from the last `PutSchedule`, including the pause.
    #[prost(message, required, tag = "2")]
    pub settings: ScheduleSettings,
    /// Number that changes each time the schedule is replaced. Firings for an earlier number are
    /// rejected.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    /// The next firing. For a paused schedule, the first firing that it misses.
    #[prost(uint64, optional, tag = "4")]
    pub next_at_ms: Option<u64>,
    /// End of the last pause. Earlier firings count as missed.
    #[prost(uint64, tag = "5")]
    pub resumed_at_ms: u64,
    /// Time of the last firing that enqueued a task.
    #[prost(uint64, optional, tag = "6")]
    pub last_at_ms: Option<u64>,
    /// Id of the last task that a firing enqueued. It may have been deleted.
    #[prost(uint64, optional, tag = "7")]
    pub last_task: Option<u64>,
    /// The last firing that enqueued no task.
    #[prost(message, optional, tag = "8")]
    pub last_skip: Option<Skip>,
    /// The latest firings that enqueued a task, latest first.
    #[prost(message, repeated, tag = "9")]
    pub runs: Vec<Run>,
}

/// A firing that enqueued a task.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Run {
    /// Time of the firing.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Id of the task.
    #[prost(uint64, tag = "2")]
    pub task: u64,
    /// State in which the task had ended when it was removed. Not set while it exists.
    #[prost(enumeration = "StateName", optional, tag = "3")]
    pub state: Option<i32>,
}

impl Run {
    pub const fn new(at_ms: u64, task: TaskId) -> Self {
        Self { at_ms, task: task.get(), state: None }
    }
}

/// A firing that enqueued no task.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Skip {
    /// Time of the firing, or of the last one if several were skipped together.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Never `None`.
    #[prost(enumeration = "SkipReason", tag = "2")]
    pub reason: i32,
}

/// The reason why a firing enqueued no task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SkipReason {
    /// The firing enqueued a task.
    None = 0,
    /// The firing was missed, and the schedule does not catch up.
    Missed = 1,
    /// The schedule's previous task was unfinished.
    Overlap = 2,
    /// The queue was full.
    QueueFull = 3,
    /// The queue did not exist, and the schedule could not create it.
    QueueNotFound = 4,
    /// Another task owned the unique key.
    AlreadyExists = 5,
}

impl SkipReason {
    /// All reasons except `None`.
    pub const ALL: [Self; 5] =
        [Self::Missed, Self::Overlap, Self::QueueFull, Self::QueueNotFound, Self::AlreadyExists];

    /// Returns the name used in the API and the documentation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Missed => "missed",
            Self::Overlap => "overlap",
            Self::QueueFull => "queue_full",
            Self::QueueNotFound => "queue_not_found",
            Self::AlreadyExists => "already_exists",
        }
    }
}
