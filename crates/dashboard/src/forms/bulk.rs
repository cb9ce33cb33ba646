//! Changes all tasks of a filter: first a count, then exactly the counted tasks, both page by page.

use std::time::{Duration, Instant};

use ferry_api::headers::IDEMPOTENCY_KEY;
use ferry_api::{ChangedTasks, TaskFilter};
use ferry_types::Timestamp;
use minijinja::Value;

use super::Form;
use crate::response::{self, Json, Problem};
use crate::{Api, format};

const REQUEST: &str = "POST /v1/tasks/change";
/// Time after which the browser shows the progress.
const PROGRESS_TIME: Duration = Duration::from_millis(500);
/// Number of tasks that a confirmation shows.
const EXAMPLES_MAX: usize = 5;

impl Form {
    pub(crate) fn is_bulk(&self) -> bool {
        self.field("request") == Some(REQUEST)
    }

    /// Sends pages of the change until it has ended, or has progress to show. Returns the last response.
    ///
    /// # Errors
    /// The API has rejected a page.
    pub(crate) async fn send_pages(&mut self, api: Api<'_>) -> Result<Json, Problem> {
        if self.field("once").is_none() {
            self.end_filter_now();
        }
        self.set("paged:json", "true".into());
        let start = Instant::now();
        loop {
            let requests = self.requests(None)?;
            let mut request = requests.iter().next().expect("a form has a request");
            let key =
                ["once", "page_token"].map(|name| self.field(name).unwrap_or_default()).join("/");
            if !requests.is_dry_run
                && let Ok(key) = key.try_into()
            {
                request.headers_mut().insert(IDEMPOTENCY_KEY, key);
            }
            let response = api(request).await;
            let page: ChangedTasks = response::document(&response)?;
            let known =
                self.field("examples").unwrap_or_default().split_whitespace().map(str::to_owned);
            let examples = known.chain(page.examples.iter().map(ToString::to_string));
            self.set("examples", examples.take(EXAMPLES_MAX).collect::<Vec<_>>().join(" "));
            match page.next_page_token.filter(|_| start.elapsed() < PROGRESS_TIME) {
                Some(token) => self.set("page_token", token),
                None => return response::json(&response),
            }
        }
    }

    /// Keeps tasks that enter their state later out of the filter, and those that become old enough later.
    fn end_filter_now(&mut self) {
        let now = jiff::Timestamp::now();
        let filter = self.field("filter:json").and_then(|json| serde_json::from_str(json).ok());
        let TaskFilter { until, min_age_ms, .. } = filter.unwrap_or_default();
        let end = (now.as_millisecond().unsigned_abs() + 1).saturating_sub(min_age_ms.unwrap_or(0));
        let end = until.unwrap_or(Timestamp::MAX).min(Timestamp::from_millis(end));
        self.set("filter.until", end.to_string());
        self.set("once", format!("dashboard/{}", now.as_nanosecond()));
    }

    /// Returns the first of the counted tasks. A further count finds its own.
    pub(crate) async fn take_examples(&mut self, api: Api<'_>) -> Vec<Value> {
        let mut tasks = Vec::new();
        for id in self.field("examples").unwrap_or_default().split_whitespace().take(EXAMPLES_MAX) {
            let Ok(request) =
                response::get(&format!("/v1/tasks/{}?consistency=stale", format::encode(id)))
            else {
                continue;
            };
            tasks.extend(response::json(&api(request).await).map(|task| task.body));
        }
        self.set("examples", String::new());
        tasks
    }
}
