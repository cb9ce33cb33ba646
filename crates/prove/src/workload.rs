use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferry_types::Timestamp;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::server::Answer;
use crate::{
    Attempt, AttemptResult, Call, Error, Grant, History, Operation, Outcome, POLL_INTERVAL, Server,
    wait_for,
};

/// Time for which a client repeats a call before it considers the outcome unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);

/// Time in which the workers must empty the queue after the producers have stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);

/// Time in which the cluster must accept the tasks that a run waits for.
const ENQUEUES_TIMEOUT: Duration = Duration::from_secs(30);

/// One in this many leases gets a late ack.
const LATE_ACK_INTERVAL: u64 = 100;

/// Time between two enqueues of a producer.
const PRODUCER_INTERVAL: Duration = Duration::from_millis(20);

/// Producers and workers that use a cluster as a careful client would. Each call has an idempotency
/// key and is repeated, each time at the next node, until a node accepts or rejects it.
pub struct Workload {
    pub queue: String,
    pub servers: Vec<Server>,
    pub producers: usize,
    pub workers: usize,
    pub lease_ms: u64,
    /// True if workers ack some tasks only after their leases have expired.
    pub has_late_acks: bool,
}

impl Workload {
    /// Starts the producers and the workers.
    pub fn start(self) -> RunningWorkload {
        let shared = Arc::new(Shared::default());
        let (mut producers, mut workers) = (JoinSet::new(), JoinSet::new());
        for number in 0..self.producers {
            producers.spawn(self.client("p", number, &shared).produce());
        }
        for number in 0..self.workers {
            workers.spawn(self.client("w", number, &shared).work());
        }
        RunningWorkload { queue: self.queue, shared, producers, workers }
    }

    fn client(&self, kind: &str, number: usize, shared: &Arc<Shared>) -> WorkloadClient {
        WorkloadClient {
            name: format!("{kind}{number}"),
            queue: self.queue.clone(),
            servers: self.servers.clone(),
            server: number % self.servers.len(),
            home: number % self.servers.len(),
            lease_ms: self.lease_ms,
            has_late_acks: self.has_late_acks,
            calls: 0,
            shared: Arc::clone(shared),
        }
    }
}

/// State that the clients of a workload share with its owner.
#[derive(Default)]
struct Shared {
    history: Arc<History>,
    stop_producing: AtomicBool,
    stop_working: AtomicBool,
}

pub struct RunningWorkload {
    queue: String,
    shared: Arc<Shared>,
    producers: JoinSet<()>,
    workers: JoinSet<()>,
}

impl RunningWorkload {
    /// The calls and faults that were recorded so far.
    pub fn history(&self) -> &Arc<History> {
        &self.shared.history
    }

    /// Waits until the producers have enqueued this many more tasks.
    ///
    /// # Errors
    /// The cluster makes no progress.
    pub async fn wait_for_enqueues(&self, more: usize) -> Result<(), Error> {
        let goal = self.history().acknowledged_enqueues() + more;
        let is_reached = async || (self.history().acknowledged_enqueues() >= goal).then_some(());
        wait_for("the cluster to accept tasks", ENQUEUES_TIMEOUT, is_reached).await
    }

    /// Stops the producers, waits until `server` reports an empty queue, and stops the workers.
    ///
    /// # Errors
    /// The queue does not become empty.
    pub async fn drain(&mut self, server: &Server) -> Result<(), Error> {
        self.shared.stop_producing.store(true, Ordering::Relaxed);
        join(&mut self.producers).await;
        let is_drained = async || {
            let queue = server.get(&format!("/v1/queues/{}", self.queue)).await.ok()?;
            let unfinished = ["scheduled", "blocked", "ready", "leased", "retrying"];
            let count = |state: &&str| queue["counts"][state].as_u64().unwrap_or(0);
            unfinished.iter().all(|state| count(state) == 0).then_some(())
        };
        wait_for("the queue to become empty", DRAIN_TIMEOUT, is_drained).await?;
        self.shared.stop_working.store(true, Ordering::Relaxed);
        join(&mut self.workers).await;
        Ok(())
    }
}

async fn join(clients: &mut JoinSet<()>) {
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client of the workload does not panic");
    }
}

/// One producer or worker.
struct WorkloadClient {
    name: String,
    queue: String,
    servers: Vec<Server>,
    /// Position in `servers` of the node to use.
    server: usize,
    /// Position of the node to use while it has no fault. This keeps clients on all nodes.
    home: usize,
    lease_ms: u64,
    has_late_acks: bool,
    /// Number of calls so far. It makes payloads and idempotency keys unique.
    calls: u64,
    shared: Arc<Shared>,
}

impl WorkloadClient {
    async fn produce(mut self) {
        let mut ticks = interval(PRODUCER_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.shared.stop_producing.load(Ordering::Relaxed) {
            ticks.tick().await;
            let payload = format!("{}-{}", self.name, self.calls);
            let path = format!("/v1/queues/{}/tasks", self.queue);
            let read = |answer: Option<&Value>| {
                let task = answer.and_then(|task| task["id"].as_str()).map(str::to_owned);
                Operation::Enqueue { payload: payload.clone(), task }
            };
            self.call(&path, json!({"payload": payload}), 201, read).await;
        }
    }

    async fn work(mut self) {
        let (lease_ms, mut late) = (self.lease_ms, Vec::new());
        while !self.shared.stop_working.load(Ordering::Relaxed) {
            let path = format!("/v1/queues/{}/dequeue", self.queue);
            let body =
                json!({"max": 10, "wait_ms": 500, "lease_ms": lease_ms, "worker": self.name});
            let read =
                |answer: Option<&Value>| Operation::Dequeue { grants: grants(answer, lease_ms) };
            let operation = self.call(&path, body, 200, read).await;
            let Operation::Dequeue { grants } = operation else { continue };
            let now = self.shared.history.now();
            for grant in grants {
                if self.has_late_acks && grant.token % LATE_ACK_INTERVAL == 0 {
                    late.push((now + Duration::from_millis(lease_ms), grant));
                } else {
                    self.ack(grant).await;
                }
            }
            for (_, grant) in late.extract_if(.., |(due, _)| *due <= now) {
                self.ack(grant).await;
            }
        }
    }

    async fn ack(&mut self, Grant { task, token, .. }: Grant) {
        let path = format!("/v1/leases/{}/ack", lease_id(&task, token));
        let read = |_: Option<&Value>| Operation::Ack { task: task.clone(), token };
        self.call(&path, json!({}), 200, read).await;
    }

    /// Sends a request with [`repeat`](Self::repeat), and records the call. `read` creates the
    /// operation from the body of the answer, or from `None` if the call did not succeed.
    async fn call(
        &mut self,
        path: &str,
        body: Value,
        success: u16,
        read: impl Fn(Option<&Value>) -> Operation,
    ) -> Operation {
        let key = format!("{}-{}-{}", self.queue, self.name, self.calls);
        self.calls += 1;
        let called = self.shared.history.now();
        let mut attempts = Vec::new();
        let answer = self.repeat(path, &body, &key, &mut attempts).await;
        let outcome = match &answer {
            Some(answer) if answer.status == success => Outcome::Ok,
            Some(answer) => Outcome::Rejected(answer.status),
            None => Outcome::Unknown,
        };
        let success = answer.as_ref().filter(|_| outcome == Outcome::Ok);
        let operation = read(success.map(|answer| &answer.body));
        self.shared.history.record(Call {
            client: self.name.clone(),
            operation: operation.clone(),
            outcome,
            called,
            returned: self.shared.history.now(),
            index: answer.as_ref().and_then(|answer| answer.index),
            attempts,
        });
        operation
    }

    /// Sends a request to one node after another until a node accepts or rejects it. Returns `None`
    /// after [`CALL_TIMEOUT`].
    async fn repeat(
        &mut self,
        path: &str,
        body: &Value,
        key: &str,
        attempts: &mut Vec<Attempt>,
    ) -> Option<Answer> {
        let shared = Arc::clone(&self.shared);
        let now = || shared.history.now();
        let deadline = now() + CALL_TIMEOUT;
        if !shared.history.is_faulty(self.servers[self.home].id) {
            self.server = self.home;
        }
        while now() < deadline {
            let server = &self.servers[self.server];
            let from = now();
            let answer = server.post(path, key, body).await;
            let result = match &answer {
                Ok(answer) => AttemptResult::Status(answer.status),
                Err(failure) => AttemptResult::Failure(*failure),
            };
            attempts.push(Attempt { node: server.id, result, span: (from, now()) });
            if let Ok(answer) = answer
                && answer.status < 500
            {
                return Some(answer);
            }
            self.server = (self.server + 1) % self.servers.len();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }
}

fn grants(answer: Option<&Value>, lease_ms: u64) -> Vec<Grant> {
    let tasks = answer.and_then(|answer| answer["tasks"].as_array());
    let grant = |task: &Value| {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let lease = &task["lease"];
        // The checkers report missing fields, because their defaults violate the properties.
        let expires_at = Timestamp::parse_rfc3339(&text(&lease["expires_at"]));
        let expires_ms = expires_at.map(Timestamp::as_millis);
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
