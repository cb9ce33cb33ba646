use ferry_api as api;
use ferry_core::reply::WorkflowView;
use ferry_core::row::TimeOffset;
use ferry_core::{TaskView, WorkflowTaskView};
use ferry_types::{TaskId, WorkflowId};

use super::{counts, stored_state};

/// Returns the state and the progress of a workflow. Deleted tasks count as finished.
pub(crate) fn workflow_status(view: &WorkflowView, offset: TimeOffset) -> api::WorkflowStatus {
    let WorkflowView { first_task, tasks, submitted_at_ms, cancelled, counts, removed } = *view;
    let total = u64::from(tasks);
    let state = match (counts.unfinished(), counts.succeeded == total, cancelled) {
        (0, true, _) => api::WorkflowState::Succeeded,
        (0, false, true) => api::WorkflowState::Cancelled,
        (0, false, false) => api::WorkflowState::Failed,
        _ => api::WorkflowState::Running,
    };
    api::WorkflowStatus {
        id: WorkflowId::new(TaskId::new(first_task)),
        state,
        submitted_at: offset.real_of_millis(submitted_at_ms),
        progress: api::WorkflowProgress {
            total,
            finished: counts.finished() + removed,
            removed,
            counts: self::counts(&counts),
        },
    }
}

/// Returns a task as a node of the workflow's graph.
pub(crate) fn graph_task(view: WorkflowTaskView) -> Option<api::GraphTask> {
    let WorkflowTaskView { task: TaskView { queue, row }, depends_on } = view;
    Some(api::GraphTask {
        task_ref: row.task_ref.parse().ok()?,
        id: TaskId::new(row.id),
        queue,
        state: stored_state(row.state),
        attempt: row.attempt,
        depends_on,
    })
}
