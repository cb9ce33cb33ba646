//! Sends signals, and waits for them.

use std::time::Duration;

use ferry_api::{Code, Settled, SignalRequest};
use ferry_types::IdempotencyKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::decode;
use super::step::Demand;
use crate::tasks::errors::invalid;
use crate::tasks::{App, Context, Job, Task, TaskError};
use crate::worker::bounded_millis;
use crate::{Error, Request, exact};

/// A message from [`Job::signal`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signal<T = Value> {
    /// Its name.
    pub name: String,
    /// Its value.
    pub value: T,
}

impl<O> Job<O> {
    /// Sends a signal, which may come before its wait. Returns false if the job has finished and is
    /// not dead.
    pub async fn signal(&self, name: &str, value: impl Serialize) -> Result<bool, Error> {
        self.send_signal(request(&self.app, name, value, None)?, None).await
    }

    /// Like [`signal`](Self::signal), but a repeat with the same key sends no second signal.
    pub async fn signal_once(
        &self,
        name: &str,
        value: impl Serialize,
        key: &IdempotencyKey,
    ) -> Result<bool, Error> {
        self.send_signal(request(&self.app, name, value, None)?, Some(key)).await
    }

    async fn send_signal(
        &self,
        signal: SignalRequest,
        key: Option<&IdempotencyKey>,
    ) -> Result<bool, Error> {
        match &self.app.records {
            Some(captured) => {
                captured.signal(signal, key, |job| job.id == self.id()).ok_or_else(reused_key)
            }
            None => {
                has_arrived(self.app.client.signal(self.id(), &signal), key, &[Code::WrongState])
                    .await
            }
        }
    }
}

impl App {
    /// Sends a signal to the job with a unique key, in the queue of a task. Returns false if there is
    /// no such job, or it has finished and is not dead.
    pub async fn signal<I, O>(
        &self,
        task: Task<I, O>,
        unique: &str,
        name: &str,
        value: impl Serialize,
    ) -> Result<bool, Error> {
        self.send_signal(&task.name, request(self, name, value, Some(unique))?, None).await
    }

    /// Like [`signal`](Self::signal), but a repeat with the same key sends no second signal.
    pub async fn signal_once<I, O>(
        &self,
        task: Task<I, O>,
        unique: &str,
        name: &str,
        value: impl Serialize,
        key: &IdempotencyKey,
    ) -> Result<bool, Error> {
        self.send_signal(&task.name, request(self, name, value, Some(unique))?, Some(key)).await
    }

    async fn send_signal(
        &self,
        task: &str,
        signal: SignalRequest,
        key: Option<&IdempotencyKey>,
    ) -> Result<bool, Error> {
        const ABSENT: [Code; 3] = [Code::WrongState, Code::TaskNotFound, Code::QueueNotFound];
        let (queue, unique) =
            (self.declared.queue_of(task), signal.unique.clone().unwrap_or_default());
        match &self.records {
            Some(captured) => captured
                .signal(signal, key, |job| {
                    job.queue == queue && job.unique.as_ref().is_some_and(|it| it.key == unique)
                })
                .ok_or_else(reused_key),
            None => has_arrived(self.client.signal_by_key(&queue, &signal), key, &ABSENT).await,
        }
    }
}

fn request(
    app: &App,
    name: &str,
    value: impl Serialize,
    unique: Option<&str>,
) -> Result<SignalRequest, Error> {
    let value = exact::write(&value).map_err(|error| invalid("the signal", error))?;
    let mut signal = SignalRequest::new(name, Some(value));
    signal.unique = unique.map(Into::into);
    let large = signal.value.take_if(|it| app.client.codec.stores(it));
    signal.check().map_err(|field| invalid("the signal", field))?;
    signal.value = signal.value.or(large);
    Ok(signal)
}

fn reused_key() -> Error {
    invalid("the signal", "its idempotency key was used for another job")
}

async fn has_arrived(
    request: Request<Settled>,
    key: Option<&IdempotencyKey>,
    absent: &[Code],
) -> Result<bool, Error> {
    match key.into_iter().cloned().fold(request, Request::key).await {
        Err(Error::Refused(problem)) if absent.contains(&problem.code) => Ok(false),
        other => other.map(|_| true),
    }
}

impl<S> Context<S> {
    /// Returns the oldest unused signal with one of the names. This is a durable step, like
    /// [`run`](Self::run), and has the first of the names.
    ///
    /// # Errors
    /// The value does not fit its type, or an earlier release has begun this wait with a timeout that
    /// has passed. No retry can help, but the function may wait again.
    pub fn wait<T: DeserializeOwned>(
        &self,
        names: &[&str],
    ) -> impl Future<Output = Result<Signal<T>, TaskError>> {
        let signal = self.next_signal(self.ticket(), names, None);
        async move {
            signal.await?.ok_or_else(|| {
                TaskError::non_retryable(format!("the wait for {names:?} has timed out"))
            })
        }
    }

    /// Like [`wait`](Self::wait), but returns `None` after a time of at most ten years.
    ///
    /// # Errors
    /// The value does not fit its type.
    pub fn wait_timeout<T: DeserializeOwned>(
        &self,
        names: &[&str],
        timeout: Duration,
    ) -> impl Future<Output = Result<Option<Signal<T>>, TaskError>> {
        self.next_signal(self.ticket(), names, Some(bounded_millis(timeout)))
    }

    async fn next_signal<T: DeserializeOwned>(
        &self,
        ticket: u64,
        names: &[&str],
        ms: Option<u64>,
    ) -> Result<Option<Signal<T>>, TaskError> {
        let demand = Demand::Wait(names.iter().map(ToString::to_string).collect(), ms);
        let step = self.begin(ticket, names.first().copied().unwrap_or_default(), demand);
        let Some(signal) = step.ending().await.unwrap_or_default().pop() else { return Ok(None) };
        let name = signal.name.clone();
        let value = decode(signal.value.as_deref()).map_err(|error| {
            TaskError::non_retryable(format!("the signal {name:?} is invalid: {error}"))
        })?;
        Ok(Some(Signal { name, value }))
    }
}
