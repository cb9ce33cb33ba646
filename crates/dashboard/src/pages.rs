//! The pages, and the API requests that each of them needs.

mod family;
mod target;
mod tasks;

pub(crate) use target::Target;

use ferry_api::headers::FERRY_STALE_MS;

use crate::{Api, response};

/// Age of the state from which pages warn. Elections take less time.
const OUTDATED_MS: u64 = 3_000;

/// A page of the dashboard.
struct Page {
    /// The path, with parameters like `{queue}`.
    path: &'static str,
    template: &'static str,
    /// The first request must succeed. If another one fails, the page says that it is missing.
    reads: &'static [Read],
}

/// An API request whose response is available in the template.
struct Read {
    name: &'static str,
    /// The path and query, with parameters of the page.
    path: &'static str,
    /// Parameters that the query of the page can set.
    query: &'static [&'static str],
    kind: Kind,
}

/// The value that a request gives to the template.
#[derive(Clone, Copy)]
enum Kind {
    /// The response.
    Response,
    /// The response of the leader if it answers soon, and otherwise that of this node.
    Leader,
    /// A summary of all pages of the list of queues.
    Queues,
    /// The tasks that match the search terms of the page.
    Search,
    /// The queue and the body of a request that copies the task.
    Copy,
    /// The list of tasks that have failed like the task, with their counts.
    Similar,
    /// The first dead tasks of the workflow.
    DeadSteps,
    /// The durable steps and the descendants of the task.
    Timeline,
    /// One step of the task, with its whole values.
    Step,
    /// The history of all queues, or of the busiest one that the user may read.
    History,
}

const fn read(name: &'static str, path: &'static str) -> Read {
    Read { name, path, query: &[], kind: Kind::Response }
}

const PERIOD: &[&str] = &["step", "period"];

const QUEUES: Read =
    Read { kind: Kind::Queues, ..read("queues", "/v1/queues?limit=1000&consistency=stale") };
const CLUSTER: Read = read("cluster", "/v1/cluster");
const QUEUE: Read = read("queue", "/v1/queues/{queue}?consistency=stale");
const HISTORY: Read = Read { query: PERIOD, ..read("history", "/v1/history") };
const TYPES: Read = Read { query: &["period"], ..read("types", "/v1/types") };
const QUEUE_TYPES: Read = Read { path: "/v1/types?queue={queue}", ..TYPES };
const QUEUE_HISTORY: Read = Read { query: PERIOD, ..read("history", "/v1/queues/{queue}/history") };
/// Only the leader knows the idle workers that are not registered.
const WORKERS: Read = Read { kind: Kind::Leader, ..read("workers", "/v1/workers?limit=1000") };
const FAILURES: Read =
    read("failures", "/v1/failures?limit=200&count_max=200000&consistency=stale");
const WORKFLOW: Read = read("workflow", "/v1/workflows/{workflow}?limit=200&consistency=stale");
const TASK: Read = read("task", "/v1/tasks/{task}?consistency=stale");

/// Reads use the state of this node, so pages also work while there is no leader.
const PAGES: &[Page] = &[
    Page {
        path: "/",
        template: "overview.html",
        reads: &[
            CLUSTER,
            QUEUES,
            read("failures", "/v1/failures?limit=5&count_max=20000&consistency=stale"),
            Read { kind: Kind::History, ..HISTORY },
            TYPES,
            read("workers", "/v1/workers?limit=1000&consistency=stale"),
        ],
    },
    Page { path: "/queues", template: "queues.html", reads: &[QUEUES] },
    Page {
        path: "/queues/{queue}",
        template: "queue.html",
        reads: &[
            QUEUE,
            read("keys", "/v1/queues/{queue}/keys?limit=6&count_max=0&consistency=stale"),
            QUEUE_HISTORY,
            QUEUE_TYPES,
            read("forecast", "/v1/queues/{queue}/forecast?consistency=stale"),
            read(
                "failures",
                "/v1/failures?queue={queue}&count_max=20000&limit=10&consistency=stale",
            ),
            read("leased", "/v1/tasks?queue={queue}&state=leased&limit=5&consistency=stale"),
            read("ready", "/v1/tasks?queue={queue}&state=ready&limit=1&consistency=stale"),
        ],
    },
    Page {
        path: "/queues/{queue}/keys",
        template: "keys.html",
        reads: &[
            QUEUE,
            Read {
                query: &["failure", "key"],
                ..read("keys", "/v1/queues/{queue}/keys?count_max=200000&consistency=stale")
            },
        ],
    },
    Page { path: "/nodes.txt", template: "nodes.txt", reads: &[CLUSTER] },
    Page { path: "/queues/{queue}/chart.svg", template: "chart.svg", reads: &[QUEUE_HISTORY] },
    Page {
        path: "/types",
        template: "types.html",
        reads: &[Read { query: &["period", "queue"], ..TYPES }],
    },
    Page {
        path: "/types/{queue}",
        template: "type.html",
        reads: &[
            Read {
                query: &["period", "type", "other"],
                ..read("history", "/v1/queues/{queue}/type-history")
            },
            QUEUE_TYPES,
            Read {
                query: &["type"],
                ..read(
                    "failures",
                    "/v1/failures?queue={queue}&count_max=20000&limit=5&consistency=stale",
                )
            },
            Read {
                query: &["type"],
                ..read("latest", "/v1/tasks?queue={queue}&order=newest&limit=5&consistency=stale")
            },
        ],
    },
    Page {
        path: "/tasks",
        template: "tasks.html",
        reads: &[Read {
            kind: Kind::Search,
            ..read("search", "/v1/tasks?limit=50&consistency=stale")
        }],
    },
    Page {
        path: "/tasks/{task}",
        template: "task.html",
        reads: &[
            TASK,
            read("history", "/v1/tasks/{task}/history?consistency=stale"),
            Read { name: "similar", kind: Kind::Similar, ..TASK },
            Read { name: "timeline", kind: Kind::Timeline, ..TASK },
        ],
    },
    Page {
        path: "/tasks/{task}/step",
        template: "step.html",
        reads: &[Read { name: "step", kind: Kind::Step, ..TASK }],
    },
    Page {
        path: "/tasks/{task}/curl.txt",
        template: "curl.txt",
        reads: &[Read { kind: Kind::Copy, ..TASK }],
    },
    Page {
        path: "/search/terms.txt",
        template: "terms.txt",
        reads: &[
            QUEUES,
            FAILURES,
            WORKERS,
            read("tasks", "/v1/tasks?limit=100&order=newest&consistency=stale"),
        ],
    },
    Page {
        path: "/failures",
        template: "failures.html",
        reads: &[Read { query: &["queue", "type"], ..FAILURES }, QUEUES],
    },
    Page { path: "/workers", template: "workers.html", reads: &[WORKERS] },
    Page {
        path: "/workers/{worker}",
        template: "worker.html",
        reads: &[Read { kind: Kind::Leader, ..read("worker", "/v1/workers/{worker}") }],
    },
    Page {
        path: "/schedules",
        template: "schedules.html",
        reads: &[Read {
            query: &["page_token"],
            ..read("schedules", "/v1/schedules?limit=100&details=true&consistency=stale")
        }],
    },
    Page {
        path: "/schedules/{schedule}",
        template: "schedule.html",
        reads: &[read("schedule", "/v1/schedules/{schedule}?details=true&consistency=stale")],
    },
    Page {
        path: "/workflows",
        template: "workflows.html",
        reads: &[Read {
            query: &["page_token", "state", "stalled"],
            ..read("workflows", "/v1/workflows?limit=50&consistency=stale")
        }],
    },
    Page {
        path: "/workflows/{workflow}",
        template: "workflow.html",
        reads: &[
            WORKFLOW,
            Read {
                kind: Kind::DeadSteps,
                ..read("dead_steps", "/v1/workflows/{workflow}?limit=1000&consistency=stale")
            },
        ],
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
        path: "/limits/{limit}",
        template: "limit.html",
        reads: &[read("limit", "/v1/limits/{limit}?consistency=stale")],
    },
    Page { path: "/cluster", template: "cluster.html", reads: &[CLUSTER, HISTORY] },
    Page {
        path: "/start",
        template: "start.html",
        reads: &[CLUSTER, read("tasks", "/v1/tasks?limit=1&order=newest&consistency=stale")],
    },
];

/// Waits until this node has applied a change, so that the next page shows it.
pub(crate) async fn wait_for_change(index: &str, api: Api<'_>) {
    let path = format!("/v1/queues?limit=1&consistency=stale&min_index={index}");
    if let Ok(request) = response::get(&path) {
        api(request).await;
    }
}

/// Returns the age of the state of this node, if that is high.
pub(crate) async fn outdated_ms(api: Api<'_>) -> Option<u64> {
    let response = api(response::get("/v1/queues?limit=1&consistency=stale").ok()?).await;
    let age = response.headers().get(FERRY_STALE_MS)?.to_str().ok()?.parse().ok();
    age.filter(|age| *age > OUTDATED_MS)
}
