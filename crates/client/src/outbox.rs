//! Combines concurrent writes to a node.
//!
//! A write is sent at once if no other is in flight. Otherwise it waits for that response, and is
//! then sent together with all other waiting writes. If responses take long or requests are full, a
//! few are in flight at once. Only single attempts are combined, so each write keeps its own
//! idempotency key, time limit and retries.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use ferry_api::routes;
use ferry_types::IdempotencyKey;
use ferry_types::limits::{ENTRY_BYTES_MAX, WRITES_PER_REQUEST_MAX};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, timeout, timeout_at};

use crate::attempt::Attempt;
use crate::call::{Call, Detail, NETWORK_TIME, Retry};
use crate::client::json;
use crate::process::Process;
use crate::servers::Server;
use crate::{Cause, Client};

/// Size above which a write is sent separately, so that it does not delay others.
pub(crate) const WRITE_BYTES_MAX: usize = 64 << 10;
/// Maximum total size of the writes in a request. With their keys, they fit in one log entry. The
/// leader would execute a larger request in several parts, one after another.
const REQUEST_BYTES_MAX: usize = ENTRY_BYTES_MAX / 2;
/// Maximum number of requests in flight to a node.
const IN_FLIGHT_MAX: u32 = 4;
/// Minimum time between two requests in flight. A near cluster answers sooner, and fewer requests
/// cost it less.
const INTERVAL_MIN: Duration = Duration::from_millis(5);

/// Writes that wait until they can be sent to a node.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: Vec<Waiting>,
    /// The process in which a [`Sender`] runs, if any.
    sender: Option<Process>,
}

impl State {
    /// Returns the number of waiting writes that fit in the next request.
    fn fitting(&self) -> usize {
        let mut bytes = 0;
        let fits = |write: &&Waiting| {
            bytes += write.call.bytes();
            bytes <= REQUEST_BYTES_MAX
        };
        self.waiting.iter().take(WRITES_PER_REQUEST_MAX).take_while(fits).count()
    }
}

#[derive(Debug)]
struct Waiting {
    call: Arc<Call>,
    /// End of the time in which the node has to answer.
    deadline: Instant,
    result: oneshot::Sender<Attempt>,
}

impl Outbox {
    /// Adds a write. Returns true if the caller has to start a [`Sender`].
    fn push(&self, write: Waiting) -> bool {
        let mut state = self.lock();
        let process = Process::current();
        let sender = state.sender.replace(process);
        if sender.is_some_and(|it| it != process) {
            // The parent of this process sends these writes.
            state.waiting.clear();
        }
        state.waiting.push(write);
        sender != Some(process)
    }

    /// Removes a write. Returns false if it has been sent.
    fn remove(&self, call: &Arc<Call>) -> bool {
        let waiting = &mut self.lock().waiting;
        let position = waiting.iter().position(|write| Arc::ptr_eq(&write.call, call));
        position.map(|position| waiting.remove(position)).is_some()
    }

    /// Ends the attempts whose time has passed while they were waiting.
    fn expire(&self, server: &Server) {
        let now = Instant::now();
        for write in self.lock().waiting.extract_if(.., |write| write.deadline <= now) {
            // The caller may have stopped waiting.
            let _ = write.result.send(Attempt::NotWritten(Cause::Timeout { url: server.name() }));
        }
    }

    /// Takes the writes for the next request. If there are none, an idle sender must end.
    fn take(&self, is_idle: bool) -> Vec<Waiting> {
        let mut state = self.lock();
        // The channel is closed if the caller has dropped its request.
        state.waiting.retain(|write| !write.result.is_closed());
        let count = state.fitting();
        let writes: Vec<_> = state.waiting.drain(..count).collect();
        state.sender = (!is_idle || !writes.is_empty()).then(Process::current);
        writes
    }

    fn has_full_request(&self) -> bool {
        let state = self.lock();
        state.fitting() < state.waiting.len()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends a write to a node once, possibly together with others.
pub(crate) async fn attempt(
    client: &Client,
    server: &Arc<Server>,
    call: &Arc<Call>,
    deadline: Instant,
) -> Attempt {
    let (result, receiver) = oneshot::channel();
    if server.outbox.push(Waiting { call: call.clone(), deadline, result }) {
        let sender = Sender { client: client.clone(), server: server.clone(), is_done: false };
        tokio::spawn(sender.run());
    }
    // Longer than the time limit of the request, whose failure is more precise.
    match timeout_at(deadline + 2 * NETWORK_TIME, receiver).await {
        Ok(Ok(attempt)) => attempt,
        _ if server.outbox.remove(call) => {
            Attempt::NotWritten(Cause::Timeout { url: server.name() })
        }
        _ => Attempt::Unknown(Cause::Timeout { url: server.name() }),
    }
}

/// Sends requests until the outbox is empty and all have their responses.
struct Sender {
    client: Client,
    server: Arc<Server>,
    is_done: bool,
}

impl Sender {
    async fn run(mut self) {
        let (mut in_flight, mut interval) = (JoinSet::new(), INTERVAL_MIN);
        loop {
            let writes = self.server.outbox.take(in_flight.is_empty());
            if !writes.is_empty() {
                in_flight.spawn(send(self.client.clone(), self.server.clone(), writes));
            } else if in_flight.is_empty() {
                break;
            }
            let sent_at = Instant::now();
            loop {
                let is_full = in_flight.len() >= IN_FLIGHT_MAX as usize;
                let patience = interval.saturating_sub(sent_at.elapsed());
                let ended = match is_full {
                    true => in_flight.join_next().await,
                    false if self.server.outbox.has_full_request() => None,
                    false => timeout(patience, in_flight.join_next()).await.ok().flatten(),
                };
                let Some(Ok(round_trip)) = ended else { break };
                interval = INTERVAL_MIN.max(round_trip / IN_FLIGHT_MAX);
            }
        }
        self.is_done = true;
    }
}

/// Sends writes in one request, and passes on their results. Returns the time that this took.
async fn send(client: Client, server: Arc<Server>, writes: Vec<Waiting>) -> Duration {
    let started_at = Instant::now();
    let deadline = writes.iter().map(|write| write.deadline).max().unwrap_or(started_at);
    let attempts = match &writes[..] {
        [write] => vec![write.call.attempt(&client.shared, &server, deadline).await],
        writes => send_together(&client, &server, writes, deadline).await,
    };
    server.outbox.expire(&server);
    let are_several = writes.len() > 1;
    for (write, attempt) in writes.into_iter().zip(attempts) {
        // The caller may have stopped waiting.
        let _ = write.result.send(attempt);
    }
    if are_several {
        // Lets the callers add their next writes.
        yield_now().await;
    }
    started_at.elapsed()
}

/// A [`ferry_api::WritesRequest`] that copies nothing.
#[derive(Serialize)]
struct Writes<'a> {
    writes: Vec<Write<'a>>,
}

#[derive(Serialize)]
struct Write<'a> {
    path: Cow<'a, str>,
    idempotency_key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Cow<'a, RawValue>>,
}

/// A [`ferry_api::WritesResponse`] that copies nothing.
#[derive(Deserialize)]
struct Results<'a> {
    #[serde(borrow)]
    results: Vec<WriteResult<'a>>,
}

#[derive(Deserialize)]
struct WriteResult<'a> {
    status: u16,
    #[serde(default)]
    replayed: bool,
    #[serde(borrow)]
    body: &'a RawValue,
}

async fn send_together(
    client: &Client,
    server: &Server,
    writes: &[Waiting],
    deadline: Instant,
) -> Vec<Attempt> {
    let (calls, prefix) = (writes.iter().map(|write| &*write.call), client.shared.keys.fresh());
    let request =
        Writes { writes: (0..).zip(calls.clone()).map(|it| write(&prefix, it)).collect() };
    let enqueues = calls.filter(|call| call.path.ends_with("/tasks"));
    let detail = enqueues.map(|call| call.detail).max().unwrap_or(Detail::WithoutPayload);
    let call = Call { body: Some(json(&request)), detail, ..client.call(routes::WRITES, None) };
    let attempt = call.attempt(&client.shared, server, deadline).await;
    let Attempt::Success(success) = attempt else { return vec![attempt; writes.len()] };
    let attempts = read_results(server, &success.body).and_then(|attempts| match attempts.len() {
        count if count == writes.len() => Ok(attempts),
        _ => Err("the number of results differs from the number of writes".to_owned()),
    });
    attempts.unwrap_or_else(|message| {
        vec![Attempt::Unknown(Cause::Malformed { url: server.name(), message }); writes.len()]
    })
}

/// Returns a call as a part of a request. If it has no key yet, it gets a numbered one, so that the
/// cluster stores one row for the whole request.
fn write<'a>(prefix: &IdempotencyKey, (position, call): (u32, &'a Call)) -> Write<'a> {
    let Retry::WithKey(key) = &call.retry else { unreachable!("combinable writes have a key") };
    let numbered = || format!("{prefix}#{position}").parse().expect("generated keys are short");
    let (idempotency_key, body) = call.encoded(key.get_or_init(numbered).as_str());
    Write {
        path: match call.query.is_empty() {
            true => call.path.as_str().into(),
            false => {
                let url = Url::parse_with_params("ferry:", &call.query).expect("this URL is valid");
                format!("{}?{}", call.path, url.query().unwrap_or_default()).into()
            }
        },
        idempotency_key,
        traceparent: call.traceparent.as_deref(),
        body,
    }
}

fn read_results(server: &Server, response: &Bytes) -> Result<Vec<Attempt>, String> {
    let text = std::str::from_utf8(response).map_err(|error| error.to_string())?;
    let Results { results } = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let attempt = |WriteResult { status, replayed, body }| {
        Attempt::from_response(server, status, response.slice_ref(body.get().as_bytes()), replayed)
    };
    Ok(results.into_iter().map(attempt).collect())
}

impl Drop for Sender {
    /// If the runtime of the sender shuts down, callers in other runtimes retry with a new sender.
    fn drop(&mut self) {
        if !self.is_done {
            *self.server.outbox.lock() = State::default();
        }
    }
}
