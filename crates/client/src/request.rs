use std::fmt;
use std::future::IntoFuture;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferry_types::IdempotencyKey;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::attempt::Success;
use crate::call::{Call, Detail, Retry};
use crate::codec::Opening;
use crate::{Cause, Client, Error};

/// A request that is sent when it is awaited.
#[must_use = "requests are only sent when awaited"]
pub struct Request<T> {
    client: Client,
    call: Call,
    /// Parses a response that has unknown fields or values.
    read_newer: Reader<T>,
    /// The payload of a new task and the function that adds it to the response, which may lack it.
    echo: Option<(Payload, AddPayload<T>)>,
}

/// The fields `payload` and `payload_base64` of a task.
type Payload = (Option<Box<RawValue>>, Option<String>);
type AddPayload<T> = fn(&mut T, Payload);

type Reader<T> = fn(&[u8]) -> serde_json::Result<T>;

/// A type that can be parsed from the body of a successful response.
pub trait Response: Sized {
    /// Parses the body. An empty body is read as `null`.
    ///
    /// # Errors
    /// Fails if the body cannot be parsed as this type. The string describes the problem.
    fn read(body: &Bytes) -> Result<Self, String>;
}

impl<T: DeserializeOwned> Response for T {
    fn read(body: &Bytes) -> Result<Self, String> {
        let body = if body.is_empty() { b"null" } else { &body[..] };
        // One check of the whole body is faster than a check of each string.
        let text = std::str::from_utf8(body).map_err(|error| error.to_string())?;
        serde_json::from_str(text).map_err(|error| error.to_string())
    }
}

impl<T: Response> Request<T> {
    pub(crate) fn new(client: Client, call: Call, read_newer: Reader<T>) -> Self {
        Self { client, call, read_newer, echo: None }
    }

    /// The cluster must not send back a job whose earlier batches it has accepted.
    pub(crate) fn naming_lease(mut self) -> Self {
        self.call.lease = crate::call::running_lease();
        self
    }

    pub(crate) fn reading_newer(self, read_newer: Reader<T>) -> Self {
        Self { read_newer, ..self }
    }

    /// Makes a read see all earlier writes, even if its client allows stale reads.
    pub(crate) fn linearizable(mut self) -> Self {
        self.call.query.retain(|it| it.0 != "consistency");
        self
    }

    /// Sets the time that the node may wait for a task before it responds.
    pub(crate) fn waiting(mut self, wait: Duration) -> Self {
        self.call.wait = wait;
        self
    }

    pub(crate) fn settling(mut self, settles: bool) -> Self {
        self.call.settles = settles;
        self
    }

    /// Prevents the write from sharing a request with others.
    pub fn alone(mut self) -> Self {
        self.call.is_combinable = false;
        self
    }

    /// Lets the node leave the payload out of its response. `add` puts it back.
    pub(crate) fn without_echo(self, payload: Payload, add: AddPayload<T>) -> Self {
        Self { echo: Some((payload, add)), ..self }
    }

    pub(crate) fn forced(mut self) -> Self {
        self.call.query.push(("force".into(), "true".into()));
        self
    }

    pub(crate) fn id_only(mut self) -> Self {
        self.call.detail = Detail::Id;
        self
    }

    /// Uses this idempotency key, so that the program can retry the write after a restart. Has no
    /// effect on reads and on changes to the cluster's nodes.
    pub fn key(mut self, key: IdempotencyKey) -> Self {
        if let Retry::WithKey(generated) = &mut self.call.retry {
            *generated = key.into();
        }
        self
    }

    /// Sets the time limit of this request, including retries. It also applies if no node can be
    /// reached. The wait of a dequeue is added to it.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        (self.call.timeout, self.call.connect_timeout) = (timeout, timeout);
        self
    }

    /// Sets the W3C trace context to store with the enqueued tasks.
    pub fn traceparent(mut self, parent: impl Into<String>) -> Self {
        self.call.traceparent = Some(parent.into());
        self
    }

    /// Marks an enqueue or a workflow as one that has waited in an outbox for `age`, and must follow
    /// the writes with some keys. `unique_for` makes the key of a single task its unique key.
    pub fn stored(
        mut self,
        age: Duration,
        after: &[&IdempotencyKey],
        unique_for: Option<Duration>,
    ) -> Self {
        let after: Vec<_> = after.iter().map(|key| key.as_str()).collect();
        let query = &mut self.call.query;
        query.push(("age_ms".into(), age.as_millis().to_string()));
        query.extend((!after.is_empty()).then(|| ("after".into(), after.join(","))));
        query.extend(unique_for.map(|time| ("unique_for_ms".into(), time.as_millis().to_string())));
        self
    }

    /// Also fetches the stored values of the response, and fails if a value cannot be opened.
    pub fn with_all_values(self) -> Self {
        Self { client: self.client.opening(Opening::Whole), ..self }
    }

    /// Replaces the body of a write, for example to keep settings that this library does not know.
    pub fn json_body(mut self, body: Box<RawValue>) -> Self {
        (self.call.body, self.echo) = (Some(body), None);
        self
    }

    /// Sends the request. After a failure, retries it within the time limit if this is safe.
    /// Dropping the future does not undo a request that was sent.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send(self) -> Result<T, Error> {
        Ok(self.send_with_replayed().await?.0)
    }

    /// Sends the request like [`send`](Self::send), and also returns true if the response is the
    /// stored one of an earlier write with the same idempotency key.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send_with_replayed(mut self) -> Result<(T, bool), Error> {
        let echo = self.echo.take();
        if echo.is_some() {
            self.call.detail = Detail::WithoutPayload;
        }
        let (mut response, is_replayed) = self.send_and_read(|it| Ok(it.is_replayed)).await?;
        if let Some((payload, add)) = echo {
            add(&mut response, payload);
        }
        Ok((response, is_replayed))
    }

    /// Sends the request like [`send`](Self::send), and also returns the response as the node sent
    /// it. This JSON includes the fields and values that this library does not know.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn send_with_json(self) -> Result<(T, Box<RawValue>), Error> {
        self.send_and_read(|it| Response::read(&it.body)).await
    }

    async fn send_and_read<U>(
        mut self,
        read_more: fn(&Success) -> Result<U, String>,
    ) -> Result<(T, U), Error> {
        self.client.encode(&mut self.call).await?;
        let call = Arc::new(self.call);
        let mut success = call.run(&self.client).await?;
        if let Some(decoded) = self.client.decode(&success.body).await? {
            success.body = decoded.into();
        }
        let read_newer = |_| (self.read_newer)(&success.body).map_err(|error| error.to_string());
        let response = T::read(&success.body).or_else(read_newer);
        response.and_then(|response| Ok((response, read_more(&success)?))).map_err(|message| {
            let url = self.client.shared.servers.current().name();
            let cause = Cause::Malformed { url, message };
            match call.retry {
                Retry::Always => Error::Unanswered { cause },
                Retry::WithKey(_) | Retry::IfNotApplied => {
                    Error::Unknown { key: call.key(&self.client.shared).cloned(), cause }
                }
            }
        })
    }
}

impl<T: Response + Send + 'static> IntoFuture for Request<T> {
    type Output = Result<T, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

impl<T> fmt::Debug for Request<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Request").field("call", &self.call).finish_non_exhaustive()
    }
}
