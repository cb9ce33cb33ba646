//! Finds and counts tasks, where one request of the API is not enough.

use std::time::{Duration, Instant};

use ferry_api::{QueueDocument, TaskDocument, TaskState, WorkflowDocument};
use http::StatusCode;
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::QUEUES;
use super::target::Query;
use crate::format::encode;
use crate::forms::REQUESTS_MAX;
use crate::response::{self, Problem};
use crate::search::terms::Filter;
use crate::{Api, queues};

/// Time for which a page goes on with a search that has found nothing.
const SEARCH_TIME: Duration = Duration::from_millis(300);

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
    let path = format!("{path}&order={order}{terms}");
    let (list, mistake) = match first_matches(&path, query.get("page_token"), counts, api).await {
        Ok(list) => (Some(list), None),
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => return Err(problem),
        Err(problem) if problem.status.is_client_error() => (None, Some(problem.detail)),
        Err(problem) => return Err(problem),
    };
    let queue_counts = if has_queue_counts { queue_counts(&filter, api).await } else { None };
    Ok(context! {
        text => filter.to_text(),
        state => filter.get("state"),
        queue => filter.get("queue"),
        since => filter.get("since"),
        until => filter.get("until"),
        timeless_text => filter.timeless().to_text(),
        change => filter.to_json(),
        queue_counts,
        order,
        list,
        mistake,
    })
}

/// Reads a page of tasks, and further ones while they are empty.
async fn first_matches(
    path: &str,
    token: Option<&String>,
    counts: bool,
    api: Api<'_>,
) -> Result<Value, Problem> {
    let read = async |token: Option<&str>, counts: bool| {
        let token = token.map(|token| format!("&page_token={}", encode(token))).unwrap_or_default();
        response::json(&api(response::get(&format!("{path}&counts={counts}{token}"))?).await)
            .map(|it| it.body)
    };
    let (start, first) = (Instant::now(), read(token.map(String::as_str), counts).await?);
    let field = |page: &Value, name| page.get_attr(name).unwrap_or_default();
    let mut page = first.clone();
    while let Some(token) = field(&page, "next_page_token").as_str()
        && !field(&page, "tasks").is_true()
        && start.elapsed() < SEARCH_TIME
    {
        page = read(Some(token), false).await?;
    }
    Ok(
        context! { counts => field(&first, "counts"), partly_counted => field(&first, "partly_counted"), ..page },
    )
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

/// Returns as many dead tasks of the workflow at `path` as a form can retry, and the first one whole.
pub(super) async fn dead_steps(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let (mut tasks, mut page) = (Vec::new(), path.to_owned());
    loop {
        let workflow: WorkflowDocument = response::document(&api(response::get(&page)?).await)?;
        tasks.extend(workflow.graph.tasks.into_iter().filter(|task| task.state == TaskState::Dead));
        let has_more =
            tasks.len() < REQUESTS_MAX.min(workflow.status.progress.counts.dead as usize);
        let Some(token) = workflow.next_page_token.filter(|_| has_more) else { break };
        page = format!("{path}&page_token={token}");
    }
    tasks.truncate(REQUESTS_MAX);
    let Some(first) = tasks.first() else { return Ok(Value::UNDEFINED) };
    let request = response::get(&format!("/v1/tasks/{}?consistency=stale", first.id))?;
    let first = response::json(&api(request).await).ok().map(|it| it.body);
    Ok(context! { tasks => Value::from(Serde(tasks)), first })
}
