//! Decides what the end of a request means for its task, and what it says about the target.

use std::error::Error;
use std::time::Duration;

use ferry_api::{NackRequest, TaskDocument};
use ferry_client::worker::{Outcome, RunningTask};
use ferry_types::limits::DELAY_MAX;

use super::Pusher;
use crate::response::{Response, is_sealed};
use crate::throttle::Health;

/// The backoff after a lost lease doubles from one unit to this number. `--decline-for` has 3,600
/// units, which take 22 of the 25 leases that a task may lose by default.
const BACKOFF_UNITS_MAX: u64 = 240;
const UNITS: u64 = 3_600;

impl Pusher {
    pub(super) fn accepted(&self, task: &RunningTask, response: &Response) -> (Health, Outcome) {
        if !response.has_action() && (self.options.requires_action || response.is_page()) {
            let error = format!(
                "HTTP {}{} without Ferry-Action; check the path of the URL",
                response.status.as_u16(),
                if response.is_page() { " with a web page," } else { "" }
            );
            return (Health::Misconfigured, Outcome::Failed(nack(error)));
        }
        match response.outcome(task) {
            Ok(outcome) => (Health::Working, outcome),
            Err(rule) => {
                // The rule can quote the body.
                let rule = if is_sealed(task.payload.as_deref()) {
                    "(not shown for a sealed task)"
                } else {
                    &rule
                };
                let error = format!("the Ferry-Action of the response is invalid: {rule}");
                (Health::Failing, Outcome::Failed(nack(error)))
            }
        }
    }

    pub(super) fn refused(&self, task: &TaskDocument, response: &Response) -> (Health, Outcome) {
        let status = response.status.as_u16();
        let mut secrets = self.target.secrets();
        let headers = self.state().headers.clone();
        // The words include the token of `Bearer TOKEN`, and the values of cookies.
        let values = headers.values().filter_map(|value| value.to_str().ok());
        secrets.extend(values.flat_map(|value| value.split([' ', ';', ',', '='])).map(Into::into));
        let failure = nack(match is_sealed(task.payload.as_deref()) {
            true => format!("HTTP {status}"),
            false => response.error(&secrets),
        });
        if self.options.dead_on.contains(&status) {
            return (Health::Unknown, Outcome::Failed(NackRequest { dead: true, ..failure }));
        }
        if let Some(advice) = advice(status).filter(|_| self.state().advised.insert(status)) {
            (self.notify)(&format!("{} answers with HTTP {status}; {advice}", self.origin()));
        }
        let health = match status {
            429 | 502..=504 => Health::Overloaded,
            300..=399 | 401 | 403 => Health::Misconfigured,
            _ => Health::Failing,
        };
        let failure = NackRequest { min_delay_ms: response.retry_after_ms(), ..failure };
        (health, self.lost_if(matches!(status, 502 | 503), task, failure))
    }

    pub(super) fn disconnected(
        &self,
        task: &TaskDocument,
        error: reqwest::Error,
        is_probe: bool,
    ) -> (Health, Outcome) {
        let (origin, error) = (self.origin(), error.without_url());
        let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
        let cause = causes.last().map(ToString::to_string).unwrap_or_default();
        if !error.is_connect() {
            // A balancer without a server accepts connections, and closes them.
            let failure = nack(format!("the connection to {origin} was lost: {cause}"));
            return (Health::Disconnecting, self.lost_if(is_probe, task, failure));
        }
        let advice = if cause.contains("UnknownIssuer") { "; set --target-authority" } else { "" };
        let error = format!("cannot connect to {origin}: {cause}{advice}");
        (Health::Unreachable, unsent(Some(error), Duration::ZERO))
    }

    /// The request may have arrived, so it counts even in an outage: as a lost lease, until the backoffs
    /// of these have used up `--decline-for`.
    fn lost_if(&self, is_outage: bool, task: &TaskDocument, failure: NackRequest) -> Outcome {
        let unit_ms = (self.options.decline_ms / UNITS).max(1_000);
        let backoff_ms = |lost: u32| unit_ms * BACKOFF_UNITS_MAX.min(1 << lost.min(8));
        let waited_ms: u64 = (0..task.lost_leases.min(64)).map(backoff_ms).sum();
        Outcome::Failed(match is_outage && waited_ms < self.options.decline_ms {
            true => {
                NackRequest { lost: true, delay_ms: Some(backoff_ms(task.lost_leases)), ..failure }
            }
            false => failure,
        })
    }
}

const fn advice(status: u16) -> Option<&'static str> {
    match status {
        300..=399 => Some("no redirect is followed, so check the URL, also its last slash"),
        401 | 403 => Some("check the secret, the headers and the clocks of both sides"),
        404 | 405 => Some("check that the path of the URL takes a POST"),
        413 => Some("raise its limit for the size of a body"),
        _ => None,
    }
}

/// Unlike a release, a decline keeps the order of a key, and returns the tokens of rate limits.
pub(super) fn unsent(error: Option<String>, delay: Duration) -> Outcome {
    let [delay_ms, decline_ms] = [delay, DELAY_MAX].map(|it| it.as_millis().try_into().ok());
    Outcome::Failed(NackRequest { error, delay_ms, decline_ms, ..NackRequest::default() })
}

pub(super) fn nack(error: String) -> NackRequest {
    NackRequest { error: Some(error), ..NackRequest::default() }
}
