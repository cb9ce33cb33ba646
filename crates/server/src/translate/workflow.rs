use ferry_api as api;
use ferry_core::WorkflowTaskView;
use ferry_core::reply::WorkflowView;
use ferry_core::row::TimeOffset;
use ferry_types::{TaskId, WorkflowId};

use super::{counts, task_state};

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
    let WorkflowTaskView { task, depends_on } = view;
    Some(api::GraphTask {
        task_ref: task.task_ref?,
        id: task.id,
        queue: task.queue,
        state: task_state(task.state),
        attempt: task.attempt,
        depends_on,
    })
}
