//! Finds what a user has typed into the search field.

pub(crate) mod terms;

use ferry_api::{FailureList, TaskList};
use ferry_types::FailureId;

use crate::format::encode;
use crate::{Api, response};

/// Path to which the search field is sent.
pub(crate) const PATH: &str = "/search";

/// Returns the path of the item with this id or name. For other texts, it returns the path of the
/// tasks that match. The page of the tasks sends its `state`, and keeps it.
pub(crate) async fn find(query: &str, api: Api<'_>) -> String {
    let field = |wanted| {
        let found = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted);
        found.map(|(_, text)| text.trim().to_owned()).filter(|text| !text.is_empty())
    };
    let state = field("state").map(|state| format!("state={}", encode(&state)));
    let path = match field("text") {
        Some(text) => find_text(&text, api).await,
        None => "/tasks".into(),
    };
    match state {
        Some(state) if path == "/tasks" => format!("{path}?{state}"),
        Some(state) if path.starts_with("/tasks?") => format!("{path}&{state}"),
        _ => path,
    }
}

async fn find_text(text: &str, api: Api<'_>) -> String {
    let read = async |path: String| Some(api(response::get(&path).ok()?).await);
    let encoded = encode(text);
    if terms::has_terms(text) {
        return format!("/tasks?text={encoded}");
    }
    if text.parse::<FailureId>().is_ok() {
        return format!("/tasks?failure={encoded}");
    }
    for pages in ["/tasks", "/workflows", "/queues", "/schedules", "/workers", "/limits"] {
        let found = read(format!("/v1{pages}/{encoded}?consistency=stale")).await;
        if found.is_some_and(|response| response.status().is_success()) {
            return format!("{pages}/{encoded}");
        }
    }
    let tasks = read(format!("/v1/tasks?type={encoded}&limit=1&consistency=stale")).await;
    let tasks = tasks.and_then(|tasks| response::document::<TaskList>(&tasks).ok());
    if tasks.is_some_and(|list| !list.tasks.is_empty()) {
        return format!("/tasks?type={encoded}");
    }
    let failures = read("/v1/failures?limit=1000&count_max=0&consistency=stale".into()).await;
    let failures = failures.and_then(|list| response::document::<FailureList>(&list).ok());
    let mut failures = failures.into_iter().flat_map(|list| list.failures);
    let is_error = failures.any(|it| it.last_error.unwrap_or(it.error).contains(text));
    format!("/tasks?{}={encoded}", if is_error { "error" } else { "text" })
}
