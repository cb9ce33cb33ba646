//! Finds the page of a path, and reads what its template needs.

use std::collections::BTreeMap;

use ferry_api::{QueueDocument, TaskDocument};
use futures::future::join_all;
use http::{StatusCode, Uri};
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::{Kind, PAGES, Page, QUEUES, Read};
use crate::format::encode;
use crate::forms::base;
use crate::response::{self, Problem};
use crate::search::terms::Filter;
use crate::{Api, queues};

type Query = BTreeMap<String, String>;

/// A page, with the values of the parameters in its path.
pub(crate) struct Target<'a> {
    page: &'static Page,
    path: &'a str,
    parameters: BTreeMap<&'static str, &'a str>,
}

impl<'a> Target<'a> {
    pub(crate) fn find(path: &'a str) -> Option<Self> {
        let find = |page: &'static Page| {
            let parameters = parameters(page.path, path)?;
            Some(Self { page, path, parameters })
        };
        PAGES.iter().find_map(find)
    }

    pub(crate) fn template(&self) -> &'static str {
        self.page.template
    }

    /// Sends the API requests of the page, and returns the context of its template.
    ///
    /// # Errors
    /// The first request has failed.
    pub(crate) async fn read(&self, query: &str, api: Api<'_>) -> Result<Value, Problem> {
        let here =
            if query.is_empty() { self.path.into() } else { format!("{}?{query}", self.path) };
        let query: Query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let values: Vec<_> =
            self.page.reads.iter().map(|read| self.value(read, &query, api)).collect();
        let mut data = BTreeMap::new();
        for (index, (read, value)) in self.page.reads.iter().zip(join_all(values).await).enumerate()
        {
            match value {
                Ok(value) => _ = data.insert(read.name, value),
                Err(problem) if index == 0 => return Err(problem),
                Err(_) => {}
            }
        }
        Ok(context! {
            path => self.path,
            here => here,
            query => Value::from(Serde(&query)),
            ..Value::from(data)
        })
    }

    async fn value(&self, read: &Read, query: &Query, api: Api<'_>) -> Result<Value, Problem> {
        let path = self.api_path(read, query);
        Ok(match read.kind {
            Kind::Response => response::json(&api(response::get(&path)?).await)?.body,
            Kind::Queues => {
                let name = query.get("name").map_or("", |name| name.trim());
                Serde(queues::summary(queues::read(&path, api).await?, name)).into()
            }
            Kind::Search => search(&path, query, api).await?,
            Kind::Copy => {
                let task: TaskDocument = response::document(&api(response::get(&path)?).await)?;
                let queue = task.queue.to_string();
                context! { queue, body => base::json(&base::copy(task)).get() }
            }
        })
    }

    fn api_path(&self, read: &Read, query: &Query) -> String {
        let mut path = read.path.to_owned();
        for (name, value) in &self.parameters {
            path = path.replace(&format!("{{{name}}}"), value);
        }
        for name in read.query {
            if let Some(value) = query.get(*name).filter(|value| !value.is_empty()) {
                let separator = if path.contains('?') { '&' } else { '?' };
                path.push_str(&format!("{separator}{name}={}", encode(value)));
            }
        }
        path
    }
}

/// Lists the tasks that match. A mistake in the terms is a part of the result, so that the page can
/// show it beside the search field.
async fn search(path: &str, query: &Query, api: Api<'_>) -> Result<Value, Problem> {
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
    let request = response::get(&format!("{path}&order={order}{}", filter.to_query()))?;
    let (list, mistake) = match response::json(&api(request).await) {
        Ok(list) => (Some(list.body), None),
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => return Err(problem),
        Err(problem) if problem.status.is_client_error() => (None, Some(problem.detail)),
        Err(problem) => return Err(problem),
    };
    Ok(context! {
        text => filter.to_text(),
        state => filter.get("state"),
        change => filter.to_json(),
        counts => counts(&filter, api).await,
        order,
        list,
        mistake,
    })
}

/// Returns the number of matching tasks in each state. The cluster counts them only by queue.
async fn counts(filter: &Filter, api: Api<'_>) -> Option<Value> {
    if filter.has_other_than(&["queue", "state"]) {
        return None;
    }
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

/// Returns the values of the parameters if `path` matches `pattern`.
fn parameters<'a>(pattern: &'static str, path: &'a str) -> Option<BTreeMap<&'static str, &'a str>> {
    let (mut left, mut right) = (pattern.split('/'), path.split('/'));
    let mut parameters = BTreeMap::new();
    loop {
        match (left.next(), right.next()) {
            (None, None) => return Some(parameters),
            (Some(expected), Some(segment)) => {
                let name = expected.strip_prefix('{').and_then(|name| name.strip_suffix('}'));
                match name {
                    Some(name) if is_value(segment) => _ = parameters.insert(name, segment),
                    _ if expected == segment => {}
                    _ => return None,
                }
            }
            _ => return None,
        }
    }
}

/// Returns true if a part of a path can also be used in a query, which allows fewer characters.
fn is_value(segment: &str) -> bool {
    let is_plain = !segment.is_empty() && !segment.contains(['?', '#']);
    is_plain && Uri::try_from(format!("/?{segment}")).is_ok()
}
