//! Finds and counts tasks, where one request of the API is not enough.

use ferry_api::{QueueDocument, TaskDocument, TaskState, WorkflowDocument};
use http::StatusCode;
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::QUEUES;
use super::target::Query;
use crate::format::encode;
use crate::response::{self, Problem};
use crate::search::terms::Filter;
use crate::{Api, queues};

/// Lists the tasks that match. A mistake in the terms is a part of the result, so that the page can
/// show it beside the search field.
pub(super) async fn search(path: &str, query: &Query, api: Api<'_>) -> Result<Value, Problem> {
    let filter = match Filter::parse(query) {
        Ok(filter) => filter,
        Err(mistake) => {
            return Ok(
                context! { text => query.get("text"), state => query.get("state"), mistake },
            );
        }
    };
    let is_oldest_first = query.get("order").is_some_and(|order| order == "oldest");
    let order = if is_oldest_first { "oldest" } else { "newest" };
    // The queues know their exact counts, and payloads are too slow to count.
    let has_queue_counts = !filter.has_other_than(&["queue", "state"]);
    let counts = !has_queue_counts && filter.get("payload").is_none();
    let terms = filter.to_query();
    let request = response::get(&format!("{path}&order={order}&counts={counts}{terms}"))?;
    let (list, mistake) = match response::json(&api(request).await) {
        Ok(list) => (Some(list.body), None),
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => return Err(problem),
        Err(problem) if problem.status.is_client_error() => (None, Some(problem.detail)),
        Err(problem) => return Err(problem),
    };
    let queue_counts = if has_queue_counts { queue_counts(&filter, api).await } else { None };
    Ok(context! {
        text => filter.to_text(),
        state => filter.get("state"),
        queue => filter.get("queue"),
        change => filter.to_json(),
        queue_counts,
        order,
        list,
        mistake,
    })
}

/// Returns the number of tasks in each state, in the queue of the filter or in all queues.
async fn queue_counts(filter: &Filter, api: Api<'_>) -> Option<Value> {
    let counts = match filter.get("queue") {
        Some(queue) => {
            let path = format!("/v1/queues/{}?consistency=stale", encode(queue));
            let response = api(response::get(&path).ok()?).await;
            response::document::<QueueDocument>(&response).ok()?.counts
        }
        None => queues::sum(&queues::read(QUEUES.path, api).await.ok()?),
    };
    Some(Serde(counts).into())
}

/// Counts the tasks that have failed like the task at `path`.
pub(super) async fn similar(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let TaskDocument { queue, failure, .. } = response::document(&api(response::get(path)?).await)?;
    let Some(failure) = failure else { return Ok(Value::UNDEFINED) };
    let filter = format!("queue={queue}&failure={failure}");
    // Only the counts are needed. No blocked task has failed, so the list is empty.
    let path = format!("/v1/tasks?{filter}&state=blocked&limit=1&counts=true&consistency=stale");
    Ok(response::json(&api(response::get(&path)?).await)?.body)
}

/// Returns the first dead task of the workflow at `path`.
pub(super) async fn dead_step(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let workflow: WorkflowDocument = response::document(&api(response::get(path)?).await)?;
    let dead = workflow.graph.tasks.iter().find(|task| task.state == TaskState::Dead);
    let Some(dead) = dead else { return Ok(Value::UNDEFINED) };
    let request = response::get(&format!("/v1/tasks/{}?consistency=stale", dead.id))?;
    Ok(response::json(&api(request).await)?.body)
}
