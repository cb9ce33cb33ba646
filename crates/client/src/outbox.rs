//! Combines concurrent writes to a node.
//!
//! A write is sent at once if no other is in flight. Otherwise it waits for that response, and is
//! then sent together with all other waiting writes. There is no timer. Only single attempts are
//! combined, so each write keeps its own idempotency key, time limit and retries.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferry_api::{CombinedWrite, WriteResult, WritesRequest, WritesResponse, routes};
use ferry_types::limits::WRITES_PER_REQUEST_MAX;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use crate::call::{Attempt, Call, NETWORK_TIME, Retry};
use crate::client::json;
use crate::servers::Server;
use crate::{Cause, Client};

/// Size above which a write is sent separately, so that it does not delay others.
pub(crate) const WRITE_BYTES_MAX: usize = 64 << 10;
/// Maximum total size of the writes in a request.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Writes that wait until they can be sent to a node.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: Vec<Waiting>,
    has_sender: bool,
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
        state.waiting.push(write);
        !std::mem::replace(&mut state.has_sender, true)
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

    /// Takes the writes for the next request. If there are none, the sender must end.
    fn take(&self) -> Vec<Waiting> {
        let mut state = self.lock();
        // The channel is closed if the caller has dropped its request.
        state.waiting.retain(|write| !write.result.is_closed());
        let mut bytes = 0;
        let fits = |write: &&Waiting| {
            bytes += write.call.bytes();
            bytes <= REQUEST_BYTES_MAX
        };
        let count = state.waiting.iter().take(WRITES_PER_REQUEST_MAX).take_while(fits).count();
        let writes: Vec<_> = state.waiting.drain(..count).collect();
        state.has_sender = !writes.is_empty();
        writes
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

/// Sends one request after another until the outbox is empty.
struct Sender {
    client: Client,
    server: Arc<Server>,
    is_done: bool,
}

impl Sender {
    async fn run(mut self) {
        loop {
            let writes = self.server.outbox.take();
            let Some(deadline) = writes.iter().map(|write| write.deadline).max() else { break };
            let attempts = match &writes[..] {
                [write] => {
                    vec![write.call.attempt(&self.client.shared, &self.server, deadline).await]
                }
                writes => self.send_together(writes, deadline).await,
            };
            self.server.outbox.expire(&self.server);
            let are_several = writes.len() > 1;
            for (write, attempt) in writes.into_iter().zip(attempts) {
                // The caller may have stopped waiting.
                let _ = write.result.send(attempt);
            }
            if are_several {
                // Lets the callers add their next writes.
                yield_now().await;
            }
        }
        self.is_done = true;
    }

    async fn send_together(&self, writes: &[Waiting], deadline: Instant) -> Vec<Attempt> {
        let request =
            WritesRequest { writes: writes.iter().map(|it| combined(&it.call)).collect() };
        let call = Call { body: Some(json(&request)), ..self.client.call(routes::WRITES, None) };
        let attempt = call.attempt(&self.client.shared, &self.server, deadline).await;
        let Attempt::Success(body) = attempt else { return vec![attempt; writes.len()] };
        let message = match ferry_api::read_response(&body) {
            Ok(WritesResponse { results }) if results.len() == writes.len() => {
                let attempt = |WriteResult { status, body, .. }| {
                    let body = String::from(Box::<str>::from(body));
                    Attempt::from_response(&self.server, status, body.into())
                };
                return results.into_iter().map(attempt).collect();
            }
            Ok(_) => "the number of results differs from the number of writes".to_owned(),
            Err(error) => error.to_string(),
        };
        vec![Attempt::Unknown(Cause::Malformed { url: self.server.name(), message }); writes.len()]
    }
}

impl Drop for Sender {
    /// If the runtime of the sender shuts down, callers in other runtimes retry with a new sender.
    fn drop(&mut self) {
        if !self.is_done {
            *self.server.outbox.lock() = State::default();
        }
    }
}

fn combined(call: &Call) -> CombinedWrite {
    let Retry::WithKey(key) = &call.retry else { unreachable!("combinable writes have a key") };
    CombinedWrite {
        path: call.path.clone(),
        idempotency_key: key.as_str().to_owned(),
        traceparent: call.traceparent.clone(),
        body: call.body.clone(),
    }
}
