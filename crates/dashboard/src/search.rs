//! Finds what a user has typed into the search field.

pub(crate) mod terms;

use ferry_api::{FailureList, TaskList};

use crate::format::encode;
use crate::{Api, response};

/// Path to which the search field of the menu is sent.
pub(crate) const PATH: &str = "/search";

/// Returns the path of the item with this id or name. For other texts, it returns the path of the
/// tasks that match.
pub(crate) async fn find(query: &str, api: Api<'_>) -> String {
    let text = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "text");
    let text = text.map(|(_, text)| text.trim().to_owned()).unwrap_or_default();
    if text.is_empty() {
        return "/tasks".into();
    }
    let read = async |path: String| Some(api(response::get(&path).ok()?).await);
    let encoded = encode(&text);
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
    let failures = read("/v1/failures?limit=1000&consistency=stale".into()).await;
    let failures = failures.and_then(|list| response::document::<FailureList>(&list).ok());
    let mut failures = failures.into_iter().flat_map(|list| list.failures);
    let is_error = failures.any(|it| it.last_error.unwrap_or(it.error).contains(&text));
    format!("/tasks?{}={encoded}", if is_error { "error" } else { "text" })
}
