use bytes::Bytes;
use ferry_api::{ReportDocument, TaskDocument, TaskState};
use ferry_core::{StateName, TaskView};
use ferry_replica::Replica;
use ferry_types::{LogIndex, TaskId, limits};

use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};
use crate::translate;

/// A usual task in a response, without its payload and its result.
pub(super) const TASK_BYTES: u64 = 512;

/// Returns the most that a response has of `count` results. Only the disk knows their sizes.
pub(crate) fn results_bytes_max(count: usize) -> u64 {
    (count * limits::PAYLOAD_BYTES_MAX).min(limits::BODY_BYTES_MAX) as u64
}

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
    let existing = without_removed(services, request, index, vec![document]).await?.pop();
    existing.ok_or_else(|| ApiError::task_not_found(id))
}

/// Returns as many tasks as fit into a body, at least one, with their payloads, results and
/// reports.
pub(crate) async fn task_documents(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    views: Vec<TaskView>,
) -> Result<Vec<TaskDocument>, ApiError> {
    let fitting = &views[..translate::fitting_tasks(&views)];
    let ids: Vec<TaskId> = fitting.iter().map(|view| view.id).collect();
    let results = fitting.iter().filter(|view| view.state == StateName::Succeeded).count();
    let known = fitting.iter().map(|view| view.payload_bytes + view.lists_bytes() + TASK_BYTES);
    request.reserve_response(known.sum::<u64>() + results_bytes_max(results)).await?;
    read_disk(services, request, index, move |reader| {
        let payloads = reader.payloads(&ids)?;
        let mut documents = Vec::with_capacity(ids.len());
        let offset = reader.time_offset();
        let mut bytes = 0;
        for ((mut view, id), payload) in views.into_iter().zip(ids).zip(payloads) {
            reader.read_errors(view.spilled_errors())?;
            let has_result = view.state == StateName::Succeeded;
            let result = if has_result { reader.result(id)? } else { None };
            let report = reader.report(id, view.reports.last_slot())?;
            let mut report = report.map(|row| translate::report_document(row, offset));
            // A job with durable steps continues the log that it finds, so that must be of its own attempt.
            if view.reports.is_last_final && view.state == StateName::Leased && view.records > 0 {
                report.iter_mut().for_each(|it| it.log.clear());
            }
            bytes += payload.as_ref().map_or(0, Bytes::len) + result.as_ref().map_or(0, Bytes::len);
            bytes += report.as_ref().map_or(0, log_bytes);
            if bytes > limits::BODY_BYTES_MAX && !documents.is_empty() {
                break;
            }
            let document = translate::task_document(view, payload, result, offset);
            documents.push(TaskDocument { report, ..document });
        }
        Ok(documents)
    })
    .await
}

/// Leaves out the tasks that were removed before their rows were read. They must not look like tasks
/// without a payload or result.
pub(super) async fn without_removed(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    tasks: Vec<TaskDocument>,
) -> Result<Vec<TaskDocument>, ApiError> {
    let is_whole = |task: &TaskDocument| {
        (task.payload.is_some() || task.payload_base64.is_some())
            && (task.state != TaskState::Succeeded || task.result.is_some())
    };
    let is_loaded = |id| services.replica.view(|_, machine| machine.queue_of_task(id).is_some());
    if tasks.iter().all(|task| is_whole(task) || is_loaded(task.id)) {
        return Ok(tasks);
    }
    let read = move |disk: &Replica| {
        let exists =
            |task: TaskDocument| Ok((is_whole(&task) || disk.has_task(task.id)?).then_some(task));
        tasks.into_iter().map(exists).filter_map(Result::transpose).collect()
    };
    Box::pin(read_disk(services, request, index, read)).await
}

fn log_bytes(report: &ReportDocument) -> usize {
    report.log.iter().map(String::len).sum()
}
