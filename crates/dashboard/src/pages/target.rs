//! Finds the page of a path, and reads what its template needs.

use std::collections::BTreeMap;

use ferry_api::headers::FERRY_TIMEOUT_MS;
use ferry_api::{QueueDocument, TaskDocument};
use futures::future::join_all;
use http::{StatusCode, Uri};
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::family::{step, timeline};
use super::tasks::{dead_steps, search, similar};
use super::{Kind, PAGES, Page, QUEUES, Read};
use crate::format::encode;
use crate::forms::base;
use crate::response::{self, Problem};
use crate::{Api, permissions, queues};

pub(super) type Query = BTreeMap<String, String>;

/// Time for which a page waits for the leader.
const LEADER_TIMEOUT_MS: u64 = 300;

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
        let (mut data, mut missing) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for (index, (read, value)) in self.page.reads.iter().zip(join_all(values).await).enumerate()
        {
            match value {
                Ok(value) => _ = data.insert(read.name, value),
                Err(problem) if index == 0 => return Err(problem),
                Err(problem) => {
                    let is_forbidden = problem.status == StatusCode::FORBIDDEN;
                    missing
                        .entry(if is_forbidden { "forbidden" } else { "failed" })
                        .or_default()
                        .push(read.name);
                }
            }
        }
        Ok(context! {
            path => self.path,
            here => here,
            missing => Value::from(Serde(missing)),
            user => permissions::read(api).await,
            query => Value::from(Serde(&query)),
            ..Value::from(data)
        })
    }

    async fn value(&self, read: &Read, query: &Query, api: Api<'_>) -> Result<Value, Problem> {
        let path = self.api_path(read, query);
        Ok(match read.kind {
            Kind::Response => response::json(&api(response::get(&path)?).await)?.body,
            Kind::Leader => prefer_leader(&path, api).await?,
            Kind::Similar => similar(&path, api).await?,
            Kind::Timeline => timeline(&path, api).await?,
            Kind::Step => step(&path, query, api).await?,
            Kind::History => history(&path, api).await?,
            Kind::DeadSteps => dead_steps(&path, api).await?,
            Kind::Queues => {
                let name = query.get("name").map_or("", |name| name.trim());
                Serde(queues::summary(queues::read(&path, api).await?, name)).into()
            }
            Kind::Search => search(&path, query, api).await?,
            Kind::Copy => {
                let task: TaskDocument = response::document(&api(response::get(&path)?).await)?;
                let queue = task.moved_from.as_ref().unwrap_or(&task.queue).to_string();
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

async fn history(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let mut response = api(response::get(path)?).await;
    if response.status() == StatusCode::FORBIDDEN {
        let all = queues::read(QUEUES.path, api).await?;
        let rate = |queue: &QueueDocument| queue.rates.as_ref().map_or(0.0, |it| it.ack_per_second);
        if let Some(busiest) = all.iter().max_by(|one, other| rate(one).total_cmp(&rate(other))) {
            let path = path.replacen("/v1", &format!("/v1/queues/{}", busiest.queue), 1);
            response = api(response::get(&path)?).await;
        }
    }
    Ok(response::json(&response)?.body)
}

/// Asks the leader, and this node if the leader does not answer soon.
async fn prefer_leader(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let mut request = response::get(path)?;
    request.headers_mut().insert(FERRY_TIMEOUT_MS, LEADER_TIMEOUT_MS.into());
    let mut response = api(request).await;
    if response.status().is_server_error() {
        let separator = if path.contains('?') { '&' } else { '?' };
        response = api(response::get(&format!("{path}{separator}consistency=stale"))?).await;
    }
    Ok(response::json(&response)?.body)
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
