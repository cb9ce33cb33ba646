use std::time::Duration;

use ferry_tls::Authorities;
use ferry_types::Timestamp;
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use serde_json::{Value, json};

use crate::request::Request;
use crate::{Answer, wait};

/// Longer than the server's default timeout of five seconds, and than the ten seconds for which
/// [`Client::dequeue_one`] waits, so that the server answers first.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A lease, as returned by a dequeue or an assignment stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Lease {
    pub id: String,
    /// The fencing token.
    pub token: u64,
    /// The task's id.
    pub task: String,
    pub payload: Value,
    /// The number of the attempt, from 1.
    pub attempt: u64,
    /// The deadline in replicated time, in milliseconds.
    pub expires_ms: u64,
}

impl Lease {
    /// Reads the lease of a task document.
    pub fn parse(task: &Value) -> Self {
        let lease = &task["lease"];
        let text = |value: &Value| match value.as_str() {
            Some(text) => text.to_owned(),
            None => panic!("the task id or the lease id is missing in {task}"),
        };
        let number = |value: &Value| match value.as_u64() {
            Some(number) => number,
            None => panic!("the token or the attempt is missing in {task}"),
        };
        Self {
            id: text(&lease["id"]),
            token: number(&lease["token"]),
            task: text(&task["id"]),
            payload: task["payload"].clone(),
            attempt: number(&lease["attempt"]),
            expires_ms: millis(&lease["expires_at"]),
        }
    }
}

/// Converts an RFC 3339 time to milliseconds since the Unix epoch.
pub fn millis(time: &Value) -> u64 {
    match time.as_str().and_then(Timestamp::parse_rfc3339) {
        Some(time) => time.as_millis(),
        None => panic!("{time} is not a time"),
    }
}

/// An HTTP client for one server. It neither retries requests nor follows redirects.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    base: String,
}

impl Client {
    /// Creates a client for a URL such as `http://127.0.0.1:7101`.
    pub fn new(base: &str) -> Self {
        Self::with(base, Authorities::None, HeaderMap::new())
    }

    /// Creates a client for an `https` URL that trusts only `authority`, certificates in PEM
    /// format, and sends the secret of an API key.
    pub fn secure(base: &str, authority: &str, secret: &str) -> Self {
        let value = HeaderValue::try_from(format!("Bearer {secret}"));
        let headers = [(AUTHORIZATION, value.expect("secrets are printable"))];
        Self::with(base, Authorities::Pem(authority.as_bytes()), headers.into_iter().collect())
    }

    fn with(base: &str, authorities: Authorities<'_>, headers: HeaderMap) -> Self {
        let tls = authorities.client_config().expect("the authorities are valid");
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .default_headers(headers)
            .redirect(reqwest::redirect::Policy::none())
            .tcp_nodelay(true)
            .timeout(TIMEOUT)
            .build()
            .expect("the settings are valid");
        Self { http, base: base.to_owned() }
    }

    /// The server's URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    pub fn request(&self, method: &str, path: &str) -> Request {
        let method = Method::from_bytes(method.as_bytes()).expect("the method is valid");
        Request::new(&self.http, method, &format!("{}{path}", self.base))
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.request("GET", path).send().await
    }

    pub async fn post(&self, path: &str, body: Value) -> Answer {
        self.request("POST", path).json(&body).send().await
    }

    pub async fn put(&self, path: &str, body: Value) -> Answer {
        self.request("PUT", path).json(&body).send().await
    }

    pub async fn delete(&self, path: &str) -> Answer {
        self.request("DELETE", path).send().await
    }

    /// Creates a queue or replaces its settings.
    pub async fn put_queue(&self, queue: &str, settings: Value) -> Value {
        let answer = self.put(&format!("/v1/queues/{queue}"), settings).await;
        assert!(matches!(answer.status, 200 | 201), "the answer was {}", answer.text);
        answer.body
    }

    pub async fn queue(&self, queue: &str) -> Value {
        self.get(&format!("/v1/queues/{queue}")).await.expect(200)
    }

    /// Returns how many tasks of a queue are in a state, such as `ready`.
    pub async fn count(&self, queue: &str, state: &str) -> u64 {
        self.queue(queue).await["counts"][state].as_u64().unwrap_or(0)
    }

    /// Enqueues a task and returns its id.
    pub async fn enqueue(&self, queue: &str, task: Value) -> String {
        let answer = self.post(&format!("/v1/queues/{queue}/tasks"), task).await.expect(201);
        answer["id"].as_str().expect("a task has an id").to_owned()
    }

    /// Enqueues `count` tasks with the payloads 0, 1, 2 and so on, in batches of 1,000. Returns the
    /// task ids.
    pub async fn enqueue_many(&self, queue: &str, count: usize) -> Vec<String> {
        let mut ids = Vec::with_capacity(count);
        for begin in (0..count).step_by(1_000) {
            let tasks: Vec<_> = (begin..count.min(begin + 1_000))
                .map(|number| json!({"payload": number}))
                .collect();
            let path = format!("/v1/queues/{queue}/tasks");
            let answer = self.post(&path, json!({"tasks": tasks})).await.expect(201);
            let tasks = answer["tasks"].as_array().expect("the answer lists the tasks");
            let id = |task: &Value| task["id"].as_str().expect("a task has an id").to_owned();
            ids.extend(tasks.iter().map(id));
        }
        ids
    }

    pub async fn task(&self, id: &str) -> Value {
        self.get(&format!("/v1/tasks/{id}")).await.expect(200)
    }

    pub async fn state(&self, id: &str) -> String {
        self.task(id).await["state"].as_str().expect("a task has a state").to_owned()
    }

    /// Waits until the node has reached a format level.
    pub async fn wait_for_level(&self, level: u32) {
        let has_level = async || self.metric("ferry_format_level").await == f64::from(level);
        wait::until(&format!("format level {level}"), has_level).await;
    }

    pub async fn wait_for_state(&self, id: &str, state: &str) {
        let what = format!("{id} to be {state}");
        wait::until(&what, async || self.state(id).await == state).await;
    }

    /// Sends a dequeue. `body` contains its options, such as `max` and `wait_ms`.
    pub async fn dequeue(&self, queue: &str, body: Value) -> Vec<Lease> {
        let answer = self.post(&format!("/v1/queues/{queue}/dequeue"), body).await.expect(200);
        let tasks = answer["tasks"].as_array().expect("the answer lists the tasks");
        tasks.iter().map(Lease::parse).collect()
    }

    /// Dequeues one task as the worker `worker-1`, and waits up to ten seconds for it.
    pub async fn dequeue_one(&self, queue: &str, lease_ms: u64) -> Lease {
        let body = json!({"max": 1, "wait_ms": 10_000, "lease_ms": lease_ms, "worker": "worker-1"});
        let mut leases = self.dequeue(queue, body).await;
        leases.pop().expect("a task becomes ready within ten seconds")
    }

    /// Dequeues up to 1,000 tasks and returns their payloads.
    pub async fn dequeue_payloads(&self, queue: &str) -> Vec<Value> {
        let leases = self.dequeue(queue, json!({"max": 1_000})).await;
        leases.into_iter().map(|lease| lease.payload).collect()
    }

    /// Settles a lease. `action` is `ack`, `nack`, `extend` or `release`.
    pub async fn settle(&self, lease: &str, action: &str, body: Value) -> Answer {
        self.post(&format!("/v1/leases/{lease}/{action}"), body).await
    }

    /// Returns the value of a metric, or of its first series if it has labels.
    pub async fn metric(&self, name: &str) -> f64 {
        let text = self.get("/metrics").await.text;
        let is_metric = |line: &&str| line.split(['{', ' ']).next() == Some(name);
        let value = text.lines().find(is_metric).and_then(|line| line.rsplit(' ').next());
        match value.and_then(|value| value.parse().ok()) {
            Some(value) => value,
            None => panic!("{name} is missing in the metrics:\n{text}"),
        }
    }

    /// Reads all pages of a list whose items are in `field`. `query` begins with `&` or is empty.
    pub async fn all_pages(&self, path: &str, field: &str, query: &str) -> Vec<Value> {
        let (mut items, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("{path}?limit=1000{query}{token}")).await.expect(200);
            items.extend(page[field].as_array().expect("a page has a list").iter().cloned());
            match page["next_page_token"].as_str() {
                Some(next) => token = format!("&page_token={next}"),
                None => return items,
            }
        }
    }
}
