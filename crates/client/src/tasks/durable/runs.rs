//! The step that calls a function, and records its result.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ferry_api::{NewRecord, RecordKind, RetryPolicy};
use ferry_types::Timestamp;
use ferry_types::limits::ERROR_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::failures::{Failure, Origin};
use super::history::{Place, RETRY, new_record};
use super::pass::{Event, Handle};
use super::recorder::unrecordable;
use super::step::{Demand, Phase};
use super::step_id::StepId;
use super::{RunFailed, decode, recorded_result};
use crate::exact;
use crate::tasks::errors::Decision;
use crate::tasks::{BoxError, Context, TaskError};
use crate::worker::bounded_millis;

/// Number of failed tries that a job may record. An outage must leave room for its results.
const TRY_RECORDS_MAX: usize = 5_000;
const TRY_MESSAGE_MAX: usize = 200;

/// The tries of [`Context::run_with_retry`].
#[derive(Clone, Copy, Debug)]
#[must_use]
#[non_exhaustive]
pub struct StepRetry {
    attempts: u32,
    policy: RetryPolicy,
}

impl StepRetry {
    /// Returns five tries with the default waits of a job.
    pub fn new() -> Self {
        Self { attempts: 5, policy: RetryPolicy::default() }
    }

    /// Sets the number of tries; 0 means no limit.
    pub const fn attempts(self, attempts: u32) -> Self {
        Self { attempts, ..self }
    }

    /// Sets the waits between tries.
    pub const fn policy(self, policy: RetryPolicy) -> Self {
        Self { policy, ..self }
    }

    /// Returns the wait before the next try, if there is one.
    fn delay(self, earlier_tries: u32, error: &TaskError) -> Option<Duration> {
        if error.is_fatal() || (1..=earlier_tries + 1).contains(&self.attempts) {
            return None;
        }
        if let Decision::RetryAfter(delay) = error.decision {
            return Some(delay);
        }
        let (ms, jitter) = (backoff_ms(self.policy, earlier_tries), self.policy.jitter);
        let share = f64::from(i32::from_ne_bytes(random())) / f64::from(i32::MAX);
        Some(Duration::from_millis((ms * (1.0 + jitter * share)).round() as u64))
    }
}

impl Default for StepRetry {
    fn default() -> Self {
        Self::new()
    }
}

/// Durable steps. One that has to wait stays pending: the worker drops the function, and later
/// starts it from the top. They panic in a hook and in the function of a batch.
impl<S> Context<S> {
    /// Calls a function and records its result, or returns the record. The function gets a key that
    /// is the same each time, for services that accept an idempotency key.
    ///
    /// # Errors
    /// The function has failed. That is final once another step has begun.
    pub fn run<T, E, F>(
        &self,
        name: &str,
        work: impl FnOnce(String) -> F,
    ) -> impl Future<Output = Result<T, RunFailed>>
    where
        T: Serialize + DeserializeOwned,
        E: Into<BoxError>,
        F: Future<Output = Result<T, E>>,
    {
        let mut work = Some(work);
        self.tries(self.ticket(), name, None, move |key| {
            work.take().expect("there is one try")(key)
        })
    }

    /// Like [`run`](Self::run), but tries the function several times with the same key. In between,
    /// the job waits as in a sleep, and uses no attempt.
    ///
    /// # Errors
    /// The last try has failed, or an error is not retryable. If that ends the function, the job is dead.
    pub fn run_with_retry<T, E, F>(
        &self,
        name: &str,
        retry: StepRetry,
        work: impl FnMut(String) -> F,
    ) -> impl Future<Output = Result<T, RunFailed>>
    where
        T: Serialize + DeserializeOwned,
        E: Into<BoxError>,
        F: Future<Output = Result<T, E>>,
    {
        self.tries(self.ticket(), name, Some(retry), work)
    }

    /// Returns the time at which the job has first come here. This is a run named `now()`.
    pub async fn now(&self) -> SystemTime {
        self.named_now("").await
    }

    /// Like `now`, as the run `now(NAME)`, so that a deploy can add it before others.
    pub async fn named_now(&self, name: &str) -> SystemTime {
        let name = format!("now({name})");
        let time = Timestamp::default() + UNIX_EPOCH.elapsed().unwrap_or_default();
        match Timestamp::parse_rfc3339(&self.constant(&name, time.to_string()).await) {
            Some(time) => UNIX_EPOCH + Duration::from_millis(time.as_millis()),
            None => {
                self.pass()
                    .halt(TaskError::decline(format!("the result of {name:?} is no time")))
                    .await
            }
        }
    }

    /// Returns a random UUID that is the same in each pass. This is a run named `uuid()`.
    pub async fn uuid(&self) -> String {
        self.named_uuid("").await
    }

    /// Like `uuid`, as the run `uuid(NAME)`, so that a deploy can add it before others.
    pub async fn named_uuid(&self, name: &str) -> String {
        let mut bytes: [u8; 16] = random();
        // The version and the variant.
        (bytes[6], bytes[8]) = ((bytes[6] & 0x0f) | 0x40, (bytes[8] & 0x3f) | 0x80);
        let hex = format!("{:032x}", u128::from_be_bytes(bytes));
        let parts = [0..8, 8..12, 12..16, 16..20, 20..32].map(|it| &hex[it]);
        self.constant(&format!("uuid({name})"), parts.join("-")).await
    }

    async fn constant(&self, name: &str, value: String) -> String {
        match self.run(name, |_| async { Ok::<_, BoxError>(value) }).await {
            Ok(value) => value,
            Err(dropped) => self.pass().halt(TaskError::new(dropped)).await,
        }
    }

    async fn tries<T, E, F>(
        &self,
        ticket: u64,
        name: &str,
        retry: Option<StepRetry>,
        mut work: impl FnMut(String) -> F,
    ) -> Result<T, RunFailed>
    where
        T: Serialize + DeserializeOwned,
        E: Into<BoxError>,
        F: Future<Output = Result<T, E>>,
    {
        let step = self.begin(ticket, name, Demand::Run);
        let (mut result, mut cause) = (None, None);
        let error = loop {
            let (id, failed_tries) = match step.event().await {
                Event::Admitted { id, failed_tries } => (id, failed_tries),
                Event::Ended(Err(mark)) => {
                    return Err(RunFailed::new(self.prefixed(name), cause, mark));
                }
                Event::Ended(Ok(records)) => {
                    match result.map_or_else(|| recorded_result(name, &records[0]), Ok) {
                        Ok(result) => return Ok(result),
                        Err(error) => break error,
                    }
                }
            };
            let key = format!("{}:{}:{}", self.short_job_key(), id.name, id.occurrence);
            let started_at = Instant::now();
            let running = self.live().begin_step(&id.name, id.occurrence);
            let ended: Result<T, BoxError> =
                step.work(Box::pin(async { work(key).await.map_err(Into::into) })).await;
            drop(running);
            let ms = bounded_millis(started_at.elapsed());
            let noted = match ended {
                Ok(value) => step.succeed(&id, &value, ms).map(|it| result = Some(it)),
                Err(error) => {
                    step.fail(id, TaskError::of(&**cause.insert(error)), retry, failed_tries, ms)
                }
            };
            if let Err(error) = noted {
                break error;
            }
        };
        step.pass.halt(error).await
    }
}

impl Handle<'_> {
    /// Returns the result as later passes will read it.
    fn succeed<T: Serialize + DeserializeOwned>(
        &self,
        id: &StepId,
        result: &T,
        ms: u64,
    ) -> Result<T, TaskError> {
        let unfit = |error| unrecordable(format!("the result of {:?}: {error}", id.name));
        let json = exact::write(result).map_err(unfit)?;
        let result = decode(Some(&json)).map_err(unfit)?;
        let mut record = id.record(RecordKind::Result, None);
        record.value = Some(json);
        self.store(record, ms).map(|()| result)
    }

    fn fail(
        &self,
        id: StepId,
        mut error: TaskError,
        retry: Option<StepRetry>,
        failed_tries: u32,
        ms: u64,
    ) -> Result<(), TaskError> {
        if let Decision::Snooze(_) | Decision::Unavailable = error.decision {
            return Err(error);
        }
        error.text.truncate(error.text.floor_char_boundary(ERROR_BYTES_MAX));
        let next_try = retry.unwrap_or_default().delay(failed_tries, &error).map(|delay| {
            let value = json!({
                "ms": bounded_millis(delay), "name": id.name, "occurrence": id.occurrence,
                "type": "Error", "message": error.text.chars().take(TRY_MESSAGE_MAX).collect::<String>(),
            });
            new_record(RecordKind::Sleep, RETRY, Some(&value))
        });
        if retry.is_none() || next_try.is_none() {
            self.pass.task.live().fail_step(&id.name, id.occurrence, ms, &error.text);
        }
        let failure = match (retry, next_try) {
            (Some(_), Some(record)) => {
                let has_room = self.pass.change(|it| it.has_room_for_tries(1, TRY_RECORDS_MAX));
                return if has_room { self.store(record, ms) } else { Err(error) };
            }
            (Some(_), None) => {
                error.decision = Decision::Dead;
                Failure::of_run(id, Origin::LastTry, error, Some(ms))
            }
            (None, next_try) => {
                let mut failure = Failure::of_run(id, Origin::Run, error, Some(ms));
                failure.next_try = next_try;
                failure
            }
        }
        .into();
        self.pass.change(|scheduler| {
            let place = Place::Last(scheduler.clock().now());
            scheduler.set_phase(self.ticket, Phase::Ended(place, Vec::new(), Some(failure)));
        });
        Ok(())
    }

    fn store(&self, mut record: NewRecord, duration_ms: u64) -> Result<(), TaskError> {
        record.duration_ms = Some(duration_ms);
        let large = record.value.take_if(|it| self.pass.app.client.codec.stores(it));
        record.check().map_err(|field| unrecordable(format!("{:?}: {field}", record.name)))?;
        record.value = record.value.or(large);
        self.pass.change(|it| it.store(self.ticket, record));
        Ok(())
    }
}

/// Returns a wait without its jitter.
pub(in crate::tasks) fn backoff_ms(policy: RetryPolicy, earlier_tries: u32) -> f64 {
    let growth = policy.multiplier.powf(earlier_tries.into()).min(f64::MAX);
    (policy.initial_ms as f64 * growth).min(policy.max_ms as f64)
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}
