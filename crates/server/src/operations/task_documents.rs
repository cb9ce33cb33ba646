use bytes::Bytes;
use ferry_api::{ReportDocument, TaskDocument, TaskState};
use ferry_core::{StateName, TaskView};
use ferry_types::{LogIndex, TaskId, limits};

use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;
use crate::translate;

/// Returns a task with its payload, result and report, which are read from disk. `view` is the task at
/// `index`.
pub(crate) async fn task_document(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    view: TaskView,
) -> Result<TaskDocument, ApiError> {
    let document = task_documents(services, request, index, vec![view]).await?.pop();
    Ok(document.expect("the first task is always returned"))
}

/// Like [`task_document`], but fails if the task does not exist, or was removed meanwhile.
pub(crate) async fn existing_task_document(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    id: TaskId,
    view: Option<TaskView>,
) -> Result<TaskDocument, ApiError> {
    let view = view.ok_or_else(|| ApiError::task_not_found(id).at(index))?;
    let document = task_document(services, request, index, view).await?;
    if was_removed(services, &document) { Err(ApiError::task_not_found(id)) } else { Ok(document) }
}

/// Returns as many tasks as fit into a body, at least one, with their payloads, results and
/// reports.
pub(crate) async fn task_documents(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    views: Vec<TaskView>,
) -> Result<Vec<TaskDocument>, ApiError> {
    let reader = services.replica.clone();
    // The state in memory can be slightly ahead of the disk.
    reader.applied(index, request.timeout).await?;
    let read = move || {
        let ids: Vec<TaskId> =
            views[..translate::fitting_tasks(&views)].iter().map(|view| view.id).collect();
        let payloads = reader.payloads(&ids).ok()?;
        let mut documents = Vec::with_capacity(ids.len());
        let offset = reader.time_offset();
        let mut bytes = 0;
        for ((view, id), payload) in views.into_iter().zip(ids).zip(payloads) {
            let has_result = view.state == StateName::Succeeded;
            let result = if has_result { reader.result(id).ok()? } else { None };
            let report = if view.has_report { reader.report(id).ok()? } else { None };
            let report = report.map(|row| translate::report_document(row, offset));
            bytes += payload.as_ref().map_or(0, Bytes::len) + result.as_ref().map_or(0, Bytes::len);
            bytes += report.as_ref().map_or(0, log_bytes);
            if bytes > limits::BODY_BYTES_MAX && !documents.is_empty() {
                break;
            }
            let document = translate::task_document(view, payload, result, offset);
            documents.push(TaskDocument { report, ..document });
        }
        Some(documents)
    };
    // If the disk fails, the node stops anyway.
    let documents = tokio::task::spawn_blocking(read).await;
    documents.ok().flatten().ok_or_else(ApiError::shutting_down)
}

/// Returns true if a task was removed before its rows were read. It must not look like a task
/// without a payload or result.
pub(crate) fn was_removed(services: &Services, task: &TaskDocument) -> bool {
    let lacks_payload = task.payload.is_none() && task.payload_base64.is_none();
    let lacks_result = task.state == TaskState::Succeeded && task.result.is_none();
    (lacks_payload || lacks_result)
        && services.replica.view(|_, machine| machine.queue_of_task(task.id).is_none())
}

fn log_bytes(report: &ReportDocument) -> usize {
    report.log.iter().map(String::len).sum()
}
