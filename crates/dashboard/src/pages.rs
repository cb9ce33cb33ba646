//! The pages, and the API requests that each of them needs.

use std::collections::BTreeMap;

use bytes::Bytes;
use ferry_api::QueueList;
use futures::future::join_all;
use http::{Request, Uri};
use minijinja::value::Serde;
use minijinja::{Value, context};

use crate::format::encode;
use crate::response::{self, Problem};
use crate::{Api, troubles};

/// A page of the dashboard.
struct Page {
    /// The path, with parameters like `{queue}`.
    path: &'static str,
    template: &'static str,
    /// The first request must succeed. If another one fails, its value is missing in the template.
    reads: &'static [Read],
}

/// An API request whose response is available in the template.
struct Read {
    name: &'static str,
    /// The path and query, with parameters of the page.
    path: &'static str,
    /// Parameters that the query of the page can set.
    query: &'static [&'static str],
}

const fn read(name: &'static str, path: &'static str) -> Read {
    Read { name, path, query: &[] }
}

/// Filters of the list of tasks.
const TASK_FILTERS: &[&str] = &[
    "queue",
    "state",
    "type",
    "key",
    "worker",
    "labels",
    "error",
    "payload",
    "min_age_ms",
    "max_age_ms",
    "order",
    "page_token",
];

/// Reads use the state of this node, so pages also work while there is no leader.
const PAGES: &[Page] = &[
    Page {
        path: "/",
        template: "overview.html",
        reads: &[
            read("cluster", "/v1/cluster"),
            read("queues", "/v1/queues?limit=1000&consistency=stale"),
            read("failures", "/v1/failures?limit=5&consistency=stale"),
            read("history", "/v1/history"),
            read("workers", "/v1/workers?limit=1000&consistency=stale"),
        ],
    },
    Page {
        path: "/queues",
        template: "queues.html",
        reads: &[read("queues", "/v1/queues?limit=1000&consistency=stale")],
    },
    Page {
        path: "/queues/{queue}",
        template: "queue.html",
        reads: &[
            read("queue", "/v1/queues/{queue}?consistency=stale"),
            read("history", "/v1/queues/{queue}/history"),
            read("forecast", "/v1/queues/{queue}/forecast?consistency=stale"),
            read("failures", "/v1/failures?queue={queue}&limit=10&consistency=stale"),
            read("leased", "/v1/tasks?queue={queue}&state=leased&limit=5&consistency=stale"),
        ],
    },
    Page {
        path: "/queues/{queue}/chart.svg",
        template: "chart.svg",
        reads: &[read("history", "/v1/queues/{queue}/history")],
    },
    Page {
        path: "/tasks",
        template: "tasks.html",
        reads: &[Read {
            name: "tasks",
            path: "/v1/tasks?limit=50&consistency=stale",
            query: TASK_FILTERS,
        }],
    },
    Page {
        path: "/tasks/{task}",
        template: "task.html",
        reads: &[
            read("task", "/v1/tasks/{task}?consistency=stale"),
            read("history", "/v1/tasks/{task}/history?consistency=stale"),
        ],
    },
    Page {
        path: "/failures",
        template: "failures.html",
        reads: &[Read {
            name: "failures",
            path: "/v1/failures?limit=200&consistency=stale",
            query: &["queue", "type"],
        }],
    },
    Page {
        path: "/workers",
        template: "workers.html",
        reads: &[read("workers", "/v1/workers?limit=1000&consistency=stale")],
    },
    Page {
        path: "/workers/{worker}",
        template: "worker.html",
        reads: &[read("worker", "/v1/workers/{worker}?consistency=stale")],
    },
    Page {
        path: "/schedules",
        template: "schedules.html",
        reads: &[read("schedules", "/v1/schedules?limit=1000&consistency=stale")],
    },
    Page {
        path: "/workflows",
        template: "workflows.html",
        reads: &[Read {
            name: "workflows",
            path: "/v1/workflows?limit=50&consistency=stale",
            query: &["page_token"],
        }],
    },
    Page {
        path: "/workflows/{workflow}",
        template: "workflow.html",
        reads: &[read("workflow", "/v1/workflows/{workflow}?limit=200&consistency=stale")],
    },
    Page {
        path: "/limits",
        template: "limits.html",
        reads: &[
            read("limits", "/v1/limits?limit=1000&consistency=stale"),
            read("leased", "/v1/tasks?state=leased&limit=1000&consistency=stale"),
        ],
    },
    Page {
        path: "/cluster",
        template: "cluster.html",
        reads: &[read("cluster", "/v1/cluster"), read("history", "/v1/history")],
    },
    Page {
        path: "/start",
        template: "start.html",
        reads: &[
            read("cluster", "/v1/cluster"),
            read("tasks", "/v1/tasks?limit=1&order=newest&consistency=stale"),
        ],
    },
];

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
        let query: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let requests = self.page.reads.iter().map(|read| {
            let request = Request::get(self.api_path(read, &query)).body(Bytes::new());
            api(request.expect("the path is valid, because the path of the page is"))
        });
        let mut data = BTreeMap::new();
        for (index, (read, response)) in
            self.page.reads.iter().zip(join_all(requests).await).enumerate()
        {
            if read.name == "queues"
                && let Ok(list) = ferry_api::read_response::<QueueList>(response.body())
            {
                data.insert("ranked_queues", Value::from(Serde(troubles::ranked(list.queues))));
            }
            match response::json(response) {
                Ok(json) => data.insert(read.name, json.body),
                Err(problem) if index == 0 => return Err(problem),
                Err(_) => None,
            };
        }
        Ok(context! {
            path => self.path,
            here => here,
            query => Value::from(Serde(&query)),
            ..Value::from(data)
        })
    }

    fn api_path(&self, read: &Read, query: &BTreeMap<String, String>) -> String {
        let mut path = read.path.to_owned();
        for (name, value) in &self.parameters {
            path = path.replace(&format!("{{{name}}}"), value);
        }
        for name in read.query {
            if let Some(value) = query.get(*name).filter(|value| !value.is_empty()) {
                path.push_str(&format!("&{name}={}", encode(value)));
            }
        }
        path
    }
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
    !segment.is_empty() && Uri::try_from(format!("/?{segment}")).is_ok()
}

/// Waits until this node has applied a change, so that the next page shows it.
pub(crate) async fn wait_for_change(index: &str, api: Api<'_>) {
    let path = format!("/v1/queues?limit=1&consistency=stale&min_index={index}");
    if let Ok(request) = Request::get(path).body(Bytes::new()) {
        api(request).await;
    }
}
