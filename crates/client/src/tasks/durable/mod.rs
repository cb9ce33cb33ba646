//! Durable steps. Each returns what is recorded, or else does its work.
//! `docs/internals/records.md` has the rules of all libraries.

mod children;
mod errors;
mod history;
mod memory;
mod pass;
mod recorder;
mod signals;

use std::time::{Duration, Instant};

use ferry_api::{RecordKind, raw_json};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use serde_json::value::RawValue;

use super::errors::Decision;
use super::{BoxError, Context, TaskError};
use crate::unset::parse_value;
use crate::worker::bounded_millis;
use history::{Details, History, Identity};
use pass::{INSIDE_RUN, Pause, Stop};
use recorder::unrecordable;

pub use children::Children;
pub use errors::{ChildFailed, RunFailed};
pub(super) use memory::Memory;
pub(super) use pass::{Pass, call_with_steps};
pub use signals::Signal;

/// Durable steps. One that has to wait stays pending: the worker drops the function, and later
/// starts it from the top. They panic in a hook and in the function of a batch.
impl<S> Context<S> {
    /// Calls a function and records its result, or returns the record. The function gets a key that
    /// is the same each time, for services that accept an idempotency key.
    ///
    /// # Errors
    /// The function has failed. That is final once another step begins.
    pub async fn run<T, E, F>(
        &self,
        name: &str,
        work: impl FnOnce(String) -> F,
    ) -> Result<T, RunFailed>
    where
        T: Serialize + DeserializeOwned,
        E: Into<BoxError>,
        F: Future<Output = Result<T, E>>,
    {
        let pass = self.pass();
        pass.perform(RecordKind::Result, name, |id, history| async move {
            match history.find(RecordKind::Result, &id) {
                Some(record) if record.kind == RecordKind::Failure => {
                    Ok(Err(RunFailed::recorded(name, Details::of(record).message)))
                }
                Some(record) => Ok(Ok(recorded_result(name, record.value.as_deref())?)),
                None => {
                    let enqueued_at = self.enqueued_at.as_millis();
                    let key = format!("{}:{enqueued_at}:{name}:{}", self.id, id.occurrence);
                    pass.run(id, Box::pin(async { work(key).await.map_err(Into::into) })).await
                }
            }
        })
        .await
    }

    /// Continues after a time of at most ten years.
    pub async fn sleep(&self, name: &str, duration: Duration) {
        let (pass, ms) = (self.pass(), bounded_millis(duration));
        pass.perform(RecordKind::Sleep, name, |id, history| pass.sleep(id, history, ms)).await;
    }

    fn pass(&self) -> &Pass {
        self.pass.as_deref().expect("hooks and the functions of batches cannot have durable steps")
    }
}

impl Pass {
    async fn run<T: Serialize + DeserializeOwned>(
        &self,
        id: Identity,
        work: impl Future<Output = Result<T, BoxError>>,
    ) -> Result<Result<T, RunFailed>, Stop> {
        let started_at = Instant::now();
        let ended = INSIDE_RUN.scope((), work).await;
        let duration_ms = Some(bounded_millis(started_at.elapsed()));
        match ended {
            Ok(result) => {
                let unfit = |error| unrecordable(format!("the result of {:?}: {error}", id.name));
                let json = raw_json(&result).map_err(unfit)?;
                let result = decode(Some(&json)).map_err(unfit)?;
                let mut record = id.record(RecordKind::Result, None);
                (record.value, record.duration_ms) = (Some(json), duration_ms);
                self.append(record).await?;
                Ok(Ok(result))
            }
            Err(cause) => {
                let summary = TaskError::of(&*cause);
                if let Decision::Snooze(_) = summary.decision {
                    return Err(summary.into());
                }
                let error = RunFailed::new(&id.name, summary.text, cause);
                let mut record = id.failure(&error.message);
                record.duration_ms = duration_ms;
                self.state().failed_runs.push((record, error.is_final.clone()));
                Ok(Err(error))
            }
        }
    }

    async fn sleep(&self, id: Identity, history: &History, ms: u64) -> Result<(), Stop> {
        let due_at = match history.find(RecordKind::Sleep, &id) {
            Some(begun) if history.has_ended(begun) => return Ok(()),
            Some(begun) => history.due_at(begun),
            None => {
                self.append(id.record(RecordKind::Sleep, Some(json!({"ms": ms})))).await?;
                Some(self.clock() + Duration::from_millis(ms))
            }
        };
        Err(Stop::Pause(Pause { due_at, ..Pause::default() }))
    }
}

fn decode<T: DeserializeOwned>(value: Option<&RawValue>) -> serde_json::Result<T> {
    parse_value(value.map_or("null", RawValue::get))
}

/// Another release may be able to read a result that does not fit, as with an input.
fn recorded_result<T: DeserializeOwned>(
    name: &str,
    value: Option<&RawValue>,
) -> Result<T, TaskError> {
    decode(value)
        .map_err(|error| TaskError::decline(format!("the result of {name:?} is invalid: {error}")))
}
