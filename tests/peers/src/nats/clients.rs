use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ferry_bench::{Producer, RequestError, TaskSource, Worker};

use super::protocol::Message;
use super::session::Session;
use crate::connection::messages_in_flight_max;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for publishing with an id. Short, because a message to a dead leader is never
/// answered, and sending it again is safe.
const PUBLISH_WITH_ID_TIMEOUT: Duration = Duration::from_millis(250);
/// Number of messages that are sent at once.
const PUBLISH_BATCH: usize = 100;
/// Time that a worker waits for further tasks once it has one.
const NEXT_TASK_WAIT: Duration = Duration::from_millis(2);

/// Publishes to a stream.
pub(crate) struct NatsProducer {
    session: Session,
    queue: String,
    in_flight: usize,
}

impl NatsProducer {
    pub(super) fn new(session: Session, queue: &str, in_flight: usize) -> Self {
        Self { session, queue: queue.to_owned(), in_flight }
    }

    async fn response(&mut self) -> Result<Message, RequestError> {
        let response = self.session.next(RESPONSE_TIMEOUT).await?;
        response.ok_or_else(|| RequestError::new("no response to a message"))
    }
}

impl Producer for NatsProducer {
    async fn enqueue(&mut self, payload: &Bytes) -> Result<(), RequestError> {
        self.session.publish(self.queue.as_bytes(), 1, || payload.clone());
        check_stored(&self.response().await?)
    }

    async fn enqueue_with_key(&mut self, key: &str, payload: &Bytes) -> Result<(), RequestError> {
        let timeout = PUBLISH_WITH_ID_TIMEOUT;
        check_stored(&self.session.publish_with_id(&self.queue, key, payload, timeout).await?)
    }

    async fn enqueue_all(&mut self, source: &TaskSource) -> Result<(), RequestError> {
        let unconfirmed_max = messages_in_flight_max(source).clamp(PUBLISH_BATCH, self.in_flight);
        // Send times of the unconfirmed messages. A stream confirms them in order.
        let mut unconfirmed = VecDeque::with_capacity(unconfirmed_max);
        loop {
            while unconfirmed.len() + PUBLISH_BATCH <= unconfirmed_max {
                let tasks = source.take(PUBLISH_BATCH);
                if tasks == 0 {
                    break;
                }
                self.session.publish(self.queue.as_bytes(), tasks, || source.payload());
                unconfirmed.extend(std::iter::repeat_n(Instant::now(), tasks));
            }
            if unconfirmed.is_empty() {
                return Ok(());
            }
            let mut response = Some(self.response().await?);
            while let Some(message) = response {
                let sent = unconfirmed.pop_front();
                let sent = sent.ok_or_else(|| RequestError::new("more responses than messages"))?;
                match check_stored(&message) {
                    Ok(()) => source.confirmed(sent, 1),
                    Err(error) => source.failed(&error),
                }
                response = self.session.try_next();
            }
        }
    }
}

/// Returns an error unless the response says that the message is stored.
fn check_stored(response: &Message) -> Result<(), RequestError> {
    if response.status.is_none() && response.payload.starts_with(b"{\"stream\":") {
        return Ok(());
    }
    let status = response.status.map(|status| status.to_string()).unwrap_or_default();
    let text = String::from_utf8_lossy(&response.payload);
    Err(RequestError::new(format!("a message was rejected: {status}{text}")))
}

/// Pulls messages from the consumer of a stream.
pub(crate) struct NatsWorker {
    tasks: Session,
    /// Receives the confirmations of acks. `None` if they are not awaited.
    confirmations: Option<Session>,
    /// Subject for pull requests.
    pull: Bytes,
    max: usize,
    /// Ack subjects of the tasks of the previous call.
    unacked: Vec<Bytes>,
    /// Number of requested tasks that have not arrived.
    requested: usize,
}

impl NatsWorker {
    pub(super) fn new(
        tasks: Session,
        confirmations: Option<Session>,
        pull: String,
        max: usize,
    ) -> Self {
        Self { tasks, confirmations, pull: pull.into(), max, unacked: Vec::new(), requested: 0 }
    }

    /// Sends the acks and the request for new tasks. Returns the number of confirmations to await.
    fn ack_and_pull(&mut self, wait: Duration) -> usize {
        let missing = self.max - self.requested;
        let request = format!("{{\"batch\":{missing},\"expires\":{}}}", wait.as_nanos());
        let unacked = std::mem::take(&mut self.unacked);
        self.requested += missing;
        if let ([task], None, 1) = (&unacked[..], &self.confirmations, missing) {
            // A single message can ack a task and request the next one.
            self.tasks.publish(task, 1, || format!("+NXT {request}").into());
            return 0;
        }
        let acks = self.confirmations.as_ref().unwrap_or(&self.tasks);
        acks.publish_each(&unacked, self.confirmations.is_some());
        if missing > 0 {
            self.tasks.publish(&self.pull, 1, || request.clone().into());
        }
        if self.confirmations.is_some() { unacked.len() } else { 0 }
    }
}

impl Worker for NatsWorker {
    async fn dequeue(
        &mut self,
        wait: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize, RequestError> {
        let confirmations = self.ack_and_pull(wait);
        if let Some(session) = &mut self.confirmations {
            await_confirmations(session, confirmations).await?;
        }
        let mut timeout = wait + RESPONSE_TIMEOUT;
        while self.requested > 0 {
            let Some(message) = self.tasks.next(timeout).await? else { break };
            match message.status {
                // No tasks (404, 408), or a new leader (409): the request has ended.
                Some(404 | 408 | 409) => self.requested = 0,
                Some(status) => {
                    self.requested = 0;
                    return Err(RequestError::new(format!("a request ended with status {status}")));
                }
                None => {
                    self.requested -= 1;
                    handle(&message.payload);
                    self.unacked.push(message.reply);
                    timeout = NEXT_TASK_WAIT;
                }
            }
        }
        Ok(self.unacked.len())
    }

    async fn close(mut self) -> Result<(), RequestError> {
        // Waits for confirmations even if the worker usually does not: closing the session could
        // lose acks.
        let session = self.confirmations.as_mut().unwrap_or(&mut self.tasks);
        session.publish_each(&self.unacked, true);
        await_confirmations(session, self.unacked.len()).await
    }
}

async fn await_confirmations(session: &mut Session, count: usize) -> Result<(), RequestError> {
    let mut missing = count;
    while missing > 0 {
        let response = session.next(RESPONSE_TIMEOUT).await?;
        let response = response.ok_or_else(|| RequestError::new("an ack was not confirmed"))?;
        // Messages with a reply subject are late tasks, which the server delivers again.
        missing -= usize::from(response.reply.is_empty());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_count_as_enqueued_once_they_are_stored() {
        let response = |status, payload: &'static str| Message {
            request: None,
            status,
            reply: Bytes::new(),
            payload: payload.into(),
        };
        assert_eq!(check_stored(&response(None, r#"{"stream":"q","seq":7}"#)), Ok(()));
        let rejected = check_stored(&response(None, r#"{"error":{"code":503}}"#));
        assert!(rejected.expect_err("the message was not stored").to_string().contains("503"));
        assert!(check_stored(&response(Some(503), "")).is_err());
    }
}
