//! Sends a request to every route with every permission, for a queue that the API key can use, for
//! another queue, and for items that do not exist. The table of routes determines the responses.

mod audit;
mod format_level;
mod items;

use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use ferry_api::routes::{self, Access, Route};
use ferry_core::FORMAT_LEVELS;
use ferry_replica::{Replica, ReplicaOptions};
use ferry_types::Permission;
use hyper::header::AUTHORIZATION;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;
use tokio::time::timeout;
use tower::Service;

use super::revocation::REVOCATION_INTERVAL;
use crate::config::{Config, ConfigSource};
use crate::credentials::{Credentials, OperatorKeys};
use crate::forwarder::Forwarder;
use crate::hosts::Hosts;
use crate::key_catch_up::CatchUp;
use crate::observability::History;
use crate::observability::resources::ResourceMonitor;
use crate::routes::router;
use crate::schedules::FiringMetrics;
use crate::shares::Shares;
use crate::state::{NodeServices, ProcessState};
use crate::waiters::Waiters;
use crate::workers::Workers;

const OPERATOR: &str = "operator-secret";

/// The only node of a cluster, without its ports.
struct Node {
    router: Router,
    replica: Replica,
    operator_keys: Arc<OperatorKeys>,
    _directory: TempDir,
}

impl Node {
    async fn start() -> Self {
        Self::start_with(FORMAT_LEVELS).await
    }

    async fn start_with(format_levels: RangeInclusive<u32>) -> Self {
        let directory = tempfile::tempdir().expect("a directory can be created");
        let operator = sha256(OPERATOR);
        let flags = [
            ("operator-key-sha256", operator.as_str()),
            ("cluster", "access"),
            ("node", "1"),
            ("data-dir", directory.path().to_str().expect("the path is valid UTF-8")),
            ("members", "1@http://127.0.0.1:7101@127.0.0.1:7201"),
            ("disk-free-min-bytes", "0"),
            ("memory-free-min-bytes", "0"),
        ];
        let flags = flags.map(|(name, text)| (name.to_owned(), text.to_owned())).to_vec();
        let source = ConfigSource { file: None, flags };
        let mut config = Config::load(&source, []).expect("the configuration is valid");
        config.peer_listen = "127.0.0.1:0".into();
        let credentials = Credentials::new(None, &config.protection);
        let process = ProcessState::new(
            config.node,
            Hosts::from_config(&config),
            credentials,
            crate::memory::Memory::within(None),
        );
        let options = ReplicaOptions { format_levels, ..config.replica_options(None) };
        let (replica, _, _) = Replica::start(options).await.expect("the node starts");
        let (resources, _) =
            ResourceMonitor::start(&config, process.memory.clone(), replica.clone()).await;
        let services = NodeServices {
            applications: Default::default(),
            retried_dequeues: Default::default(),
            replica: replica.clone(),
            memory: process.memory.clone(),
            resources,
            waiters: Waiters::new(config.waiters_max),
            long_requests: Shares::half_of(config.connections_max),
            event_streams: Shares::half_of(config.connections_max),
            event_reads: Shares::half_of(2),
            combined_writes: Shares::half_of(2),
            workers: Arc::new(Workers::default()),
            firings: Arc::new(FiringMetrics::default()),
            history: Arc::new(History::new(replica.now(), replica.time_offsets())),
            forwarder: Forwarder::new(replica.clone()),
            catch_up: CatchUp::default(),
            operator_keys: process.credentials.operator_keys.clone(),
            stopping: process.stopping.clone(),
            config,
        };
        process.set_services(services.into());
        let operator_keys = process.credentials.operator_keys.clone();
        Self { router: router(process), replica, operator_keys, _directory: directory }
    }

    /// Sends a request without waiting for the end of a stream. Returns the status and the body.
    async fn send(&self, route: Route, path: &str, secret: &str, body: &Value) -> (u16, Value) {
        let mut request = Request::builder()
            .method(route.method.as_str())
            .uri(path)
            .header("content-type", "application/json");
        if !secret.is_empty() {
            request = request.header(AUTHORIZATION, format!("Bearer {secret}"));
        }
        let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
        let request = request.body(body).expect("the request is well-formed");
        let Ok(response) = self.router.clone().call(request).await;
        let status = response.status().as_u16();
        let is_stream =
            [routes::FOLLOW_EVENTS, routes::ASSIGNMENTS, routes::WATCH_TASK].contains(&route);
        if is_stream && status == 200 {
            return (status, Value::Null);
        }
        let body = to_bytes(response.into_body(), usize::MAX).await.expect("the body is complete");
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    async fn as_operator(&self, route: Route, name: &str, body: Value) -> Value {
        let (status, response) = self.send(route, &route.path_with(name), OPERATOR, &body).await;
        assert!(status < 300, "{route}: {status} {response}");
        response
    }

    /// Creates an API key whose secret is its name.
    async fn create_key(&self, name: &str, permissions: Value) {
        let mut settings = permissions;
        settings["secret_sha256"] = json!([sha256(name)]);
        self.as_operator(routes::PUT_API_KEY, name, settings).await;
    }
}

fn sha256(secret: &str) -> String {
    Sha256::digest(secret).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A queue and its items, or names and ids that do not exist.
struct Target {
    queue: &'static str,
    task: String,
    lease: String,
    workflow: String,
}

impl Target {
    async fn create(node: &Node, queue: &'static str) -> Self {
        node.as_operator(routes::PUT_QUEUE, queue, json!({})).await;
        node.as_operator(routes::ENQUEUE, queue, json!({ "payload": 1 })).await;
        let dequeue = json!({ "lease_ms": 3_600_000 });
        let dequeued = node.as_operator(routes::DEQUEUE_FROM_QUEUE, queue, dequeue).await;
        let task = &dequeued["tasks"][0];
        let tasks = json!({ "tasks": [{ "ref": "a", "queue": queue, "payload": 1 }] });
        let workflow = node.as_operator(routes::SUBMIT_WORKFLOW, "", tasks).await;
        let text = |value: &Value| value.as_str().expect("the response has an id").to_owned();
        let target = Self {
            queue,
            task: text(&task["id"]),
            lease: text(&task["lease"]["id"]),
            workflow: text(&workflow["id"]),
        };
        target.create_deletable(node).await;
        target
    }

    /// Creates the items that requests can delete.
    async fn create_deletable(&self, node: &Node) {
        let queue = self.queue;
        let worker = json!({ "queues": [queue], "session_ms": 600_000 });
        node.as_operator(routes::PUT_WORKER, queue, worker).await;
        node.as_operator(routes::PUT_SCHEDULE, queue, self.body(routes::PUT_SCHEDULE)).await;
        node.as_operator(routes::PUT_LIMIT, queue, self.body(routes::PUT_LIMIT)).await;
    }

    /// Returns the value of the parameter in the path.
    fn parameter(&self, route: Route) -> &str {
        let name = route.path.split(['{', '}']).nth(1).unwrap_or_default();
        match name {
            "task" => &self.task,
            "lease" => &self.lease,
            "workflow" => &self.workflow,
            "id" => "9",
            // Other API keys would own the registered worker.
            "worker" if route == routes::PUT_WORKER => "new-worker",
            _ => self.queue,
        }
    }

    fn body(&self, route: Route) -> Value {
        let queue = self.queue;
        match route {
            routes::PUT_QUEUE | routes::CHANGE_QUEUE | routes::CHANGE_TASK => json!({}),
            routes::ENQUEUE => json!({ "payload": 1 }),
            routes::PAUSE_KEY | routes::RESUME_KEY => json!({ "key": "k" }),
            routes::LOG_OUT => json!({ "session": "s" }),
            routes::PURGE => json!({ "state": "dead" }),
            routes::CHANGE_TASKS => {
                json!({ "action": "cancel", "filter": { "queue": queue } })
            }
            routes::DEQUEUE => json!({ "queues": [queue] }),
            routes::SETTLE => json!({ "settle": [{ "lease": self.lease, "action": "ack" }] }),
            routes::TRANSACT => {
                json!({ "operations": [{ "enqueue": { "queue": queue, "payload": 1 } }] })
            }
            routes::WRITES => {
                let (path, body) = (routes::ENQUEUE.path_with(queue), self.body(routes::ENQUEUE));
                json!({ "writes": [{ "path": path, "idempotency_key": queue, "body": body }] })
            }
            routes::SUBMIT_WORKFLOW => {
                json!({ "tasks": [{ "ref": "a", "queue": queue, "payload": 1 }] })
            }
            routes::IMPORT_TASKS => {
                let original = json!({ "id": "t1", "enqueued_at": "2020-01-01T00:00:00Z" });
                let task = json!({ "payload": 1 });
                json!({ "tasks": [{ "queue": queue, "original": original, "task": task }] })
            }
            routes::SIGNAL_TASK => json!({ "name": "a" }),
            routes::SIGNAL_BY_KEY => json!({ "name": "a", "unique": "u" }),
            routes::START_CHILDREN => {
                json!({ "name": "a", "queue": queue, "tasks": [{ "payload": 1 }] })
            }
            routes::RETRY_CHILDREN => json!({ "tasks": ["t1"] }),
            routes::RECORD_BACKUP => json!({ "taken_at": "2020-01-01T00:00:00Z" }),
            routes::PUT_WORKER => json!({ "queues": [queue] }),
            routes::PUT_SCHEDULE => {
                json!({ "every_ms": 3_600_000, "queue": queue, "task": { "payload": 1 } })
            }
            routes::PUT_LIMIT => json!({ "match": { "type": "x" }, "max_concurrency": 1 }),
            routes::PUT_API_KEY => json!({ "secret_sha256": ["ab".repeat(32)] }),
            routes::SET_TIME => json!({ "node": 1 }),
            routes::TRANSFER_LEADER => json!({ "to": 1 }),
            _ => Value::Null,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Allowed,
    Forbidden,
    /// Answered like a request for an item that does not exist.
    Missing,
}

/// Returns the response that the table of routes describes. The API key has `granted` for the queue
/// `own`.
fn expected(route: Route, granted: Option<Permission>, queue: &str) -> Expected {
    let is_own = queue == "own";
    let is_named = ["{task}", "{lease}", "{workflow}", "{schedule}"]
        .iter()
        .all(|parameter| !route.path.contains(parameter));
    let is_named = (is_named || route == routes::PUT_SCHEDULE) && route != routes::SETTLE;
    // `tests/laws` tries the combinations of permissions.
    let needs_two = [routes::SIGNAL_TASK, routes::SIGNAL_BY_KEY, routes::START_CHILDREN];
    match route.access {
        _ if granted == Some(Permission::Admin) => Expected::Allowed,
        Access::Open | Access::AnyKey | Access::Listed => Expected::Allowed,
        Access::AnyForQueue if is_own && granted.is_some() => Expected::Allowed,
        Access::AnyForQueue => Expected::Forbidden,
        Access::Queue(permission) if granted != Some(permission) => Expected::Forbidden,
        Access::Queue(_) if is_own && needs_two.contains(&route) => Expected::Forbidden,
        Access::Queue(_) if is_own => Expected::Allowed,
        Access::Queue(_) if is_named => Expected::Forbidden,
        Access::Queue(_) => Expected::Missing,
        // The request enqueues a task.
        Access::PerOperation | Access::PerWrite
            if is_own && granted == Some(Permission::Produce) =>
        {
            Expected::Allowed
        }
        Access::PerOperation | Access::PerWrite | Access::AllQueues(_) | Access::Admin => {
            Expected::Forbidden
        }
        Access::ReadWorker if is_own && granted == Some(Permission::Read) => Expected::Allowed,
        // The operator has registered the workers.
        Access::ReadWorker | Access::OwnWorker => Expected::Missing,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_needs_the_permission_in_the_table() {
    // A node waits before it denies a request, so several nodes share the routes.
    futures::future::join_all(routes::ALL.chunks(12).map(check_permissions)).await;
}

async fn check_permissions(checked: &[Route]) {
    let node = Node::start().await;
    let own = Target::create(&node, "own").await;
    let other = Target::create(&node, "other").await;
    let missing = |prefix: &str| format!("{prefix}999999");
    let gone = Target {
        queue: "gone",
        task: missing("t"),
        lease: format!("{}.1", missing("l")),
        workflow: missing("w"),
    };
    let mut keys = vec![(None, "none".to_owned())];
    node.create_key("none", json!({})).await;
    for permission in Permission::ALL {
        let name = permission.to_string();
        let queues = if permission == Permission::Admin { json!(true) } else { json!(["own"]) };
        let mut settings = json!({});
        settings[&name] = queues;
        node.create_key(&name, settings).await;
        keys.push((Some(permission), name));
    }
    node.create_key("backup", json!({ "backup": true })).await;
    keys.push((None, "backup".to_owned()));
    let mut wrong = Vec::new();
    let mut count = 0;
    for &route in checked {
        for target in [&own, &other, &gone] {
            let (path, body) = (route.path_with(target.parameter(route)), target.body(route));
            let (status, _) = node.send(route, &path, "", &body).await;
            if (status == 401) != (route.access != Access::Open) {
                wrong.push(format!("{route} without a key: {status}"));
            }
            for (granted, secret) in &keys {
                let (mut status, response) = node.send(route, &path, secret, &body).await;
                let first_status = |list: &str| response[list][0]["status"].as_u64();
                if let Some(outcome) = first_status("settled").or(first_status("results")) {
                    status = u16::try_from(outcome).expect("a status is small");
                }
                let expected = match route {
                    routes::GET_BACKUP | routes::RECORD_BACKUP if secret == "backup" => {
                        Expected::Allowed
                    }
                    _ => expected(route, *granted, target.queue),
                };
                // An administrator can get 404 for what really does not exist.
                let may_be_missing = *granted == Some(Permission::Admin) || target.queue == "gone";
                let is_right = match expected {
                    Expected::Allowed => {
                        ![401, 403].contains(&status) && (status != 404 || may_be_missing)
                    }
                    Expected::Forbidden => status == 403,
                    Expected::Missing => status == 404,
                };
                if !is_right {
                    let queue = target.queue;
                    let case = format!("{route} with {secret} for {queue}: {status} {response}");
                    wrong.push(format!("{case}, expected {expected:?}"));
                }
                count += 1;
                if route.method == routes::Method::Delete && status < 300 && target.queue != "gone"
                {
                    target.create_deletable(&node).await;
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {count} are wrong:\n{}", wrong.len(), wrong.join("\n"));
    node.replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_ends_when_the_operator_key_is_replaced() {
    let node = Node::start().await;
    let request = Request::builder()
        .uri(routes::FOLLOW_EVENTS.path)
        .header(AUTHORIZATION, format!("Bearer {OPERATOR}"));
    let request = request.body(Body::empty()).expect("the request is well-formed");
    let Ok(response) = node.router.clone().call(request).await;
    assert_eq!(response.status(), 200);
    let mut body = pin!(to_bytes(response.into_body(), usize::MAX));
    let is_open = timeout(2 * REVOCATION_INTERVAL, &mut body).await.is_err();
    assert!(is_open, "the stream ended although its secret is valid");
    node.operator_keys.replace(vec![[1; 32]]).expect("the key is replaced");
    let ended = timeout(20 * REVOCATION_INTERVAL, body).await;
    ended.expect("the stream ends").expect("the stream ends normally");
    node.replica.shutdown().await;
}
