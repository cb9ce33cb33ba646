//! Durable steps. Each returns what is recorded, or else does its work.
//! `docs/internals/records.md` has the rules of all libraries.
//!
//! The future of a step only registers with the `scheduler` of its `pass`, and waits. The `history`
//! gives each open `step` a phase, and from these the scheduler picks the next action: it hands over
//! one ending, admits effects, or lets the job `rest`. The `driver` polls the function and sends the
//! requests. `failures` decides which failures are final.

mod blocking;
mod children;
mod deploys;
mod driver;
mod errors;
mod failures;
mod history;
mod length;
mod lives;
mod map;
mod matching;
mod memory;
mod output;
mod pass;
mod recorder;
mod rest;
mod runs;
mod scheduler;
mod shuffle;
mod signals;
mod step;
mod step_id;
mod turns;

use std::time::Duration;

use ferry_api::RecordDocument;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{Context, TaskError};
use crate::unset::parse_value;
use crate::worker::bounded_millis;
use step::Demand;

pub use children::{Children, Sums};
pub(super) use driver::call_with_steps;
pub use errors::{ChildFailed, RunFailed};
pub use lives::RecordedRun;
pub use map::MapOptions;
pub(super) use memory::Memory;
pub(super) use pass::Pass;
pub use runs::StepRetry;
pub(super) use runs::backoff_ms;
pub use signals::Signal;

impl<S> Context<S> {
    /// Continues after a time of at most ten years. This is a durable step, like [`run`](Self::run).
    pub fn sleep(&self, name: &str, duration: Duration) -> impl Future<Output = ()> {
        let ticket = self.ticket();
        async move {
            let step = self.begin(ticket, name, Demand::Sleep(bounded_millis(duration)));
            drop(step.ending().await);
        }
    }
}

fn decode<T: DeserializeOwned>(value: Option<&RawValue>) -> serde_json::Result<T> {
    parse_value(value.map_or("null", RawValue::get))
}

/// Another release may be able to read a result that does not fit, as with an input.
fn recorded_result<T: DeserializeOwned>(
    name: &str,
    record: &RecordDocument,
) -> Result<T, TaskError> {
    decode(record.value.as_deref())
        .map_err(|error| TaskError::decline(format!("the result of {name:?} is invalid: {error}")))
}
