//! A task as queries return it.

use ferry_types::{
    LeaseId, LeaseToken, LogIndex, Priority, QueueName, TaskId, TaskRef, Timestamp, WorkerName,
    WorkflowId,
};

use crate::command::{FailedTask, Requirements, TaskOptions};
use crate::footprint::{clear_lists, lists_bytes};
use crate::row::{Durable, ErrorKey, Moved, Output, Reports, TaskRow};
use crate::state::StateName;

/// A task without its payload, result, report and history. The fields are described in [`TaskRow`].
#[derive(Clone, Debug, PartialEq)]
pub struct TaskView {
    pub id: TaskId,
    pub queue: QueueName,
    pub state: StateName,
    pub priority: Priority,
    pub attempt: u32,
    pub lost_leases: u32,
    pub payload_bytes: u64,
    pub payload_is_bytes: bool,
    pub reports: Reports,
    /// The enqueue, or the time at which the task last started over.
    pub enqueued_at: Timestamp,
    /// Set if it has started over.
    pub first_enqueued_at: Option<Timestamp>,
    pub run_at: Option<Timestamp>,
    pub started_at: Option<Timestamp>,
    /// Start of the first lease, if there was a later one.
    pub first_started_at: Option<Timestamp>,
    pub moved: Option<Box<Moved>>,
    pub failed: Option<Box<FailedTask>>,
    /// Number of the records that count.
    pub records: u32,
    pub durable: Option<Box<Durable>>,
    pub output: Option<Output>,
    /// True if the task is leased, and dead if this attempt fails.
    pub is_last_attempt: bool,
    /// Leases with lower tokens had another payload.
    pub payload_token: u64,
    pub finished_at: Option<Timestamp>,
    /// Missing until the caller has read [`spilled_errors`](Self::spilled_errors).
    pub last_error: Option<String>,
    pub error_key: Option<ErrorKey>,
    /// The index at which that error was spilled.
    pub error_index: Option<u64>,
    /// The current lease. A cancelled task keeps it until the lease ends.
    pub lease: Option<TaskLease>,
    pub options: TaskOptions,
    pub requirements: Option<Requirements>,
    pub workflow: Option<WorkflowId>,
    pub task_ref: Option<TaskRef>,
    pub index: LogIndex,
    /// The cluster's part of its job key. Unknown for a row of a reply.
    pub cluster_number: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskLease {
    pub id: LeaseId,
    pub worker: Option<WorkerName>,
    pub expires_at: Timestamp,
    /// A time limit that begins only when the worker reports the start.
    pub later_limit_ms: Option<u64>,
}

impl TaskView {
    /// Converts a row that the state machine has produced, such as the one in a reply.
    pub fn new(queue: QueueName, row: TaskRow) -> Self {
        let id = TaskId::new(row.id);
        let state = row.state();
        let life = row.life();
        let priority = u8::try_from(row.priority).ok().and_then(Priority::new);
        // Its time is only a last resort, which an export must not take to another cluster.
        let waits_for_room = matches!(state, StateName::Scheduled | StateName::Retrying)
            && row.durable.as_ref().is_some_and(|it| it.room.is_some());
        let has_lease = state == StateName::Leased || row.held;
        let lease = row.token.zip(row.expires_at_ms).filter(|_| has_lease);
        Self {
            id,
            queue,
            state,
            priority: priority.expect("rows are written from tasks, whose priority is valid"),
            attempt: row.attempt,
            lost_leases: row.lost_leases,
            payload_bytes: row.payload_bytes,
            payload_is_bytes: row.payload_is_bytes,
            reports: Reports::new(row.has_report, row.past_leases.as_deref()),
            enqueued_at: Timestamp::from_millis(row.enqueued_at_ms.max(life.began_at_ms)),
            first_enqueued_at: (life.began_at_ms > 0)
                .then(|| Timestamp::from_millis(row.enqueued_at_ms)),
            run_at: row.run_at_ms.filter(|_| !waits_for_room).map(Timestamp::from_millis),
            started_at: row.started_at_ms.map(Timestamp::from_millis),
            first_started_at: row.first_started_at_ms.map(Timestamp::from_millis),
            moved: row.moved,
            failed: row.failed,
            records: row.durable.as_ref().map_or(0, |it| it.records - life.ignored),
            durable: row.durable,
            output: row.past_leases.as_ref().and_then(|past| past.output),
            is_last_attempt: false,
            payload_token: row.past_leases.map_or(0, |past| past.payload_token),
            finished_at: row.finished_at_ms.map(Timestamp::from_millis),
            last_error: row.last_error,
            error_index: row.spilled_error.map(|error| error.index),
            error_key: row.spilled_error.map(|error| error.key(row.id)),
            lease: lease.map(|(token, expires_at_ms)| TaskLease {
                id: LeaseId { task: id, token: LeaseToken::new(token) },
                worker: row.worker.map(WorkerName::from_stored),
                expires_at: Timestamp::from_millis(expires_at_ms),
                later_limit_ms: None,
            }),
            options: row.options,
            requirements: row.requirements,
            workflow: row.workflow.map(|first| WorkflowId::new(TaskId::new(first))),
            task_ref: row.workflow.map(|_| TaskRef::from_stored(row.task_ref)),
            index: LogIndex::new(row.index),
            cluster_number: None,
        }
    }

    /// Returns the errors that are on disk, each with the field for its text.
    pub fn spilled_errors(&mut self) -> impl Iterator<Item = (ErrorKey, &mut Option<String>)> {
        let reported =
            self.failed.as_deref_mut().and_then(|it| Some((it.error_key?, &mut it.error)));
        self.error_key.zip(Some(&mut self.last_error)).into_iter().chain(reported)
    }

    /// Returns the memory of the labels, locks, dependencies and requirements, in bytes.
    pub fn lists_bytes(&self) -> u64 {
        lists_bytes(&self.options, self.requirements.as_ref())
    }

    /// Leaves out the labels, locks, dependencies and requirements.
    pub fn clear_lists(&mut self) {
        clear_lists(&mut self.options, &mut self.requirements);
    }
}
