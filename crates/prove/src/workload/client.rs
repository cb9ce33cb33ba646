use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{Shared, Workload};
use crate::check::millis;
use crate::server::Answer;
use crate::{Attempt, AttemptResult, Call, Grant, Operation, Outcome};

/// Time for which a client repeats a call before it considers the outcome unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);
/// In a varied workload, one in this many enqueues has a key, one has a delay, and one is repeated.
const VARIATION_INTERVAL: u64 = 8;
/// One in this many leases gets a late ack.
const LATE_ACK_INTERVAL: u64 = 30;
const DELAY_MS: u64 = 700;
/// Longest time for which a dequeue waits for tasks.
const WAIT_MAX: Duration = Duration::from_secs(4);

/// One producer, reader or worker.
pub(super) struct Client {
    name: String,
    number: usize,
    /// Position of the node to use among the servers.
    server: usize,
    /// Number of writes so far. It makes payloads and idempotency keys unique.
    writes: u64,
    shared: Arc<Shared>,
}

struct Request {
    path: String,
    key: Option<String>,
    /// `None` for a read.
    body: Option<Value>,
}

impl Client {
    pub(super) fn new(kind: char, number: usize, shared: Arc<Shared>) -> Self {
        let server = number % shared.workload.servers.len();
        Self { name: format!("{kind}{number}"), number, server, writes: 0, shared }
    }

    pub(super) async fn produce(mut self) {
        let Shared { workload, stop_producing, .. } = &*Arc::clone(&self.shared);
        let id = |task: &Value| task["id"].as_str().map(str::to_owned);
        let (mut ticks, mut to_repeat) = (interval(workload.interval), None);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !stop_producing.load(Ordering::Relaxed) {
            ticks.tick().await;
            let payload = format!("{}-{}", self.name, self.writes);
            let variation = workload.is_varied.then_some(self.writes % VARIATION_INTERVAL);
            let task = match variation {
                Some(1) => json!({"payload": payload, "key": format!("k{}", self.writes / 16)}),
                Some(2) => {
                    let labels = json!({"delay_ms": DELAY_MS.to_string()});
                    json!({"payload": payload, "delay_ms": DELAY_MS, "labels": labels})
                }
                Some(_) | None => json!({"payload": payload}),
            };
            let mut request = self.write(format!("/v1/queues/{}/tasks", workload.queue), task);
            request.key.take_if(|_| workload.is_varied && self.number % 3 == 1);
            let read = |task: &Value| Operation::Enqueue { payload, task: id(task) };
            if let Operation::Enqueue { task: Some(task), .. } = self.call(&request, read).await
                && variation == Some(0)
                && request.key.is_some()
                && let Some((request, first)) = to_repeat.replace((request, task))
            {
                self.call(&request, |task| Operation::Repeat { first, task: id(task) }).await;
            }
        }
    }

    pub(super) async fn read(mut self) {
        let Shared { workload, stop_producing, .. } = &*Arc::clone(&self.shared);
        let path = format!("/v1/queues/{}", workload.queue);
        let request = Request { path, key: None, body: None };
        while !stop_producing.load(Ordering::Relaxed) {
            sleep(workload.interval.mul_f32(2.7)).await;
            self.call(&request, counts).await;
        }
    }

    pub(super) async fn work(mut self) {
        let Shared { workload, history, stop_working, .. } = &*Arc::clone(&self.shared);
        let Workload { lease_ms, is_varied, .. } = *workload;
        let (wait_ms, mut late) = (WAIT_MAX.min(25 * workload.interval).as_millis(), Vec::new());
        while !stop_working.load(Ordering::Relaxed) {
            let body =
                json!({"max": 10, "wait_ms": wait_ms, "lease_ms": lease_ms, "worker": self.name});
            let request = self.write(format!("/v1/queues/{}/dequeue", workload.queue), body);
            let read = |answer: &Value| Operation::Dequeue { grants: grants(answer, lease_ms) };
            let Operation::Dequeue { grants } = self.call(&request, read).await else { continue };
            let now = history.now();
            // Sent first, because the new leases may be for the same tasks.
            for (_, grant) in late.extract_if(.., |(due, _)| *due <= now) {
                self.ack(grant).await;
            }
            for grant in grants {
                if is_varied && grant.token % LATE_ACK_INTERVAL == 0 {
                    late.push((now + Duration::from_millis(lease_ms), grant));
                } else {
                    self.ack(grant).await;
                }
            }
        }
    }

    async fn ack(&mut self, Grant { task, token, .. }: Grant) {
        let request = self.write(format!("/v1/leases/{}/ack", lease_id(&task, token)), json!({}));
        self.call(&request, |_| Operation::Ack { task, token }).await;
    }

    fn write(&mut self, path: String, body: Value) -> Request {
        self.writes += 1;
        let key = format!("{}-{}-{}", self.shared.workload.queue, self.name, self.writes);
        Request { path, key: Some(key), body: Some(body) }
    }

    /// Sends a request with [`repeat`](Self::repeat), and records the call. `read` creates the
    /// operation from the body of the answer, or from `null` if the call did not succeed.
    async fn call(
        &mut self,
        request: &Request,
        read: impl FnOnce(&Value) -> Operation,
    ) -> Operation {
        let (called, mut attempts) = (self.shared.history.now(), Vec::new());
        let answer = self.repeat(request, &mut attempts).await;
        let (outcome, operation) = match &answer {
            Some(answer) if answer.status < 300 => (Outcome::Ok, read(&answer.body)),
            Some(answer) => (Outcome::Rejected(answer.status), read(&Value::Null)),
            None => (Outcome::Unknown, read(&Value::Null)),
        };
        self.shared.history.record(Call {
            client: self.name.clone(),
            operation: operation.clone(),
            outcome,
            called,
            returned: self.shared.history.now(),
            index: answer.and_then(|answer| answer.index),
            attempts,
        });
        operation
    }

    /// Sends a request to one node after another until a node accepts or rejects it. Returns `None`
    /// after [`CALL_TIMEOUT`], or if a write without a key may have taken effect.
    async fn repeat(&mut self, request: &Request, attempts: &mut Vec<Attempt>) -> Option<Answer> {
        let Shared { workload: Workload { servers, interval, .. }, history, .. } = &*self.shared;
        let Request { path, key, body } = request;
        let deadline = history.now() + CALL_TIMEOUT;
        // Keeps clients on all nodes.
        if !history.is_faulty(servers[self.number % servers.len()].id) {
            self.server = self.number % servers.len();
        }
        while history.now() < deadline {
            let (server, from) = (&servers[self.server], history.now());
            let answer = server.send(path, key.as_deref(), body.as_ref()).await;
            let result = match &answer {
                Ok(answer) => AttemptResult::Status(answer.status),
                Err(failure) => AttemptResult::Failure(*failure),
            };
            attempts.push(Attempt { node: server.id, result, span: (from, history.now()) });
            if let AttemptResult::Status(..=428 | 430..500) = result {
                return answer.ok();
            }
            self.server = (self.server + 1) % servers.len();
            if result.may_have_written() && key.is_none() && body.is_some() {
                return None;
            }
            sleep(*interval / 2).await;
        }
        None
    }
}

pub(super) fn counts(queue: &Value) -> Operation {
    let count = |state| queue["counts"][state].as_u64().unwrap_or(0) as usize;
    let unfinished =
        ["scheduled", "blocked", "ready", "leased", "retrying"].map(count).iter().sum();
    Operation::Read { tasks: unfinished + count("succeeded"), unfinished, leased: count("leased") }
}

fn grants(answer: &Value, lease_ms: u64) -> Vec<Grant> {
    let tasks = answer["tasks"].as_array();
    let grant = |task: &Value| {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let lease = &task["lease"];
        // The checkers report missing fields, because their defaults violate the properties.
        let expires_ms = millis(&lease["expires_at"]);
        Grant {
            task: text(&task["id"]),
            payload: text(&task["payload"]),
            token: lease["token"].as_u64().unwrap_or(0),
            attempt: lease["attempt"].as_u64().unwrap_or(0),
            granted_ms: expires_ms.map_or(0, |end| end.saturating_sub(lease_ms)),
            expires_ms: expires_ms.unwrap_or(u64::MAX),
        }
    };
    tasks.into_iter().flatten().map(grant).collect()
}

/// Builds the id of a lease from its task and its fencing token.
fn lease_id(task: &str, token: u64) -> String {
    format!("l{}.{token}", task.trim_start_matches('t'))
}
