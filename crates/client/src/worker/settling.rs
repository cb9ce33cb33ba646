//! Ends the lease of a task whose outcome a node does not accept. Otherwise the task would stay
//! leased, and run again without a useful error.

use std::time::Duration;

use ferry_api::{
    AckRequest, Action, Code, NackRequest, Problem, SettledItem, Settlement, StartOver,
};
use ferry_types::LeaseId;
use ferry_types::limits::{ERROR_BYTES_MAX, PAYLOAD_BYTES_MAX};
use serde_json::value::RawValue;
use tokio::sync::watch;

use super::running_task::bounded_millis;
use super::{Event, Outcome, RunningTask, Worker, catching_panic};
use crate::call::RUNNING_LEASE;
use crate::codec::Codec;
use crate::{Error, Request};

impl Outcome {
    /// Applies the size limits of the API. A node may close the connection during a request that is
    /// too large, and the worker would then repeat it for ever.
    pub(super) fn within_limits(self, codec: &Codec) -> Self {
        let check = |result| check_result(result, codec);
        match self {
            Self::Done(ack) => match ack.result.as_deref().map_or(Ok(()), check) {
                Ok(()) => Self::Done(ack),
                Err(error) => {
                    Self::Failed(NackRequest { report: ack.report, ..without_retry(error) })
                }
            },
            Self::Failed(mut nack) => {
                if let Some(error) = &mut nack.error {
                    error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
                }
                Self::Failed(nack)
            }
            Self::Released => self,
        }
    }
}

pub(crate) fn check_result(result: &RawValue, codec: &Codec) -> Result<(), String> {
    match result.get().len() {
        ..=PAYLOAD_BYTES_MAX => Ok(()),
        _ if codec.stores(result) => Ok(()),
        bytes => Err(format!(
            "the result is too large: it has {bytes} bytes as JSON, and the limit is {PAYLOAD_BYTES_MAX}"
        )),
    }
}

impl Worker {
    /// Opens the payload, runs the handler, and stores a large result. Also returns its envelope.
    pub(super) async fn run_opened<F: Future<Output = Outcome>>(
        &self,
        task: &RunningTask,
        lease: LeaseId,
        handler: impl FnOnce(RunningTask) -> F,
    ) -> Result<(Outcome, Option<Box<RawValue>>), Error> {
        let task = task.opened(&self.client).await?;
        let failed =
            |text| Outcome::Failed(NackRequest { error: Some(text), ..Default::default() });
        let handled = RUNNING_LEASE.scope(lease, async { handler(task).await });
        let outcome = catching_panic(handled).await.unwrap_or_else(failed);
        let Outcome::Done(AckRequest { result: Some(result), .. }) = &outcome else {
            return Ok((outcome, None));
        };
        let envelope = self.client.encode_result(result).await?;
        Ok((outcome, envelope))
    }

    /// Sends a settlement until the cluster accepts or rejects it. A registered worker only reports
    /// a rejection. A plain one fails, and tries only once more when it is stopping.
    pub(super) async fn settle_with_retries(
        &self,
        settlement: &Settlement,
        is_stopping: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let is_plain = self.registration.is_none();
        let rejection = loop {
            if is_plain && *is_stopping.borrow() {
                // Waits for an unreachable cluster, because the task would run again otherwise.
                return self.settle(settlement.clone(), Some(self.client.shared.timeout)).await;
            }
            let Err(error) = self.settle(settlement.clone(), None).await else { return Ok(()) };
            if is_plain {
                self.pause_before_retry(error).await?;
            } else if error.has_code(Code::Unrecognized) {
                // Endless retries would occupy the slot and keep the worker from stopping.
                break error;
            } else if let Err(rejection) = self.pause_before_retry(error).await {
                break rejection;
            }
        };
        self.report(Event::Retrying(&rejection));
        Ok(())
    }

    /// Sends a settlement in its own request. If a node rejects its content, sends it without its
    /// report, and then fails the attempt with the reason.
    ///
    /// # Errors
    /// A request has failed for another reason.
    async fn settle(
        &self,
        mut settlement: Settlement,
        timeout: Option<Duration>,
    ) -> Result<(), Error> {
        let mut is_replaced = false;
        loop {
            let mut request = self.client.settle(vec![settlement.clone()]);
            if let Some(timeout) = timeout {
                request = request.timeout(timeout);
            }
            let problem = match request.await {
                Ok(response) => {
                    self.report_settled(&response.settled);
                    return Ok(());
                }
                Err(Error::Refused(problem)) if rejects_content(&problem) && !is_replaced => {
                    problem
                }
                Err(error) => return Err(error),
            };
            let nack = match &mut settlement.action {
                Action::Ack(AckRequest { report, .. })
                | Action::Nack(NackRequest { report, .. })
                    if report.is_some() =>
                {
                    *report = None;
                    continue;
                }
                Action::Ack(_) => {
                    without_retry(format!("the cluster rejected the result: {}", problem.detail))
                }
                Action::Nack(NackRequest { error, dead, .. }) => {
                    NackRequest { error: error.take(), dead: *dead, ..NackRequest::default() }
                }
                Action::Release(release) if release.wake.is_some() => {
                    let error = Some(format!("the cluster rejected the wait: {}", problem.detail));
                    NackRequest { error, ..NackRequest::default() }
                }
                Action::Extend(_) | Action::Release(_) => return Err(Error::Refused(problem)),
            };
            self.report_settled(&[rejected(&settlement, &problem)]);
            settlement.action = Action::Nack(nack);
            is_replaced = true;
        }
    }

    /// Sends the release that a list of settlements cannot contain. Returns a nack if it is rejected.
    pub(super) async fn start_over(
        &self,
        lease: LeaseId,
        request: StartOver,
        decline_ms: Option<u64>,
    ) -> Option<Settlement> {
        let mut used_key = None;
        let error = loop {
            let release = self.client.start_over(lease, request.clone());
            let error = match used_key.iter().cloned().fold(release, Request::key).await {
                Ok(settled) => {
                    let (state, attempt) = (Some(settled.state), Some(settled.attempt));
                    self.report_settled(&[SettledItem { state, attempt, ..item(lease, 200) }]);
                    return None;
                }
                Err(error @ (Error::Refused(_) | Error::Invalid(_))) => break error,
                Err(error) => error,
            };
            if let Error::Unknown { key, .. } = &error {
                used_key.clone_from(key);
            }
            let _ = self.pause_before_retry(error).await;
        };
        if error.is_unavailable() {
            return Some(Settlement { lease, action: Action::Nack(without_value(&error)) });
        }
        let dead = matches!(&error, Error::Refused(problem) if rejects_content(problem));
        let decline_ms = decline_ms.filter(|_| error.has_code(Code::Forbidden));
        let error = Some(format!("the task cannot start over: {error}"));
        Some(Settlement {
            lease,
            action: Action::Nack(NackRequest { error, dead, decline_ms, ..NackRequest::default() }),
        })
    }

    pub(super) fn report_settled(&self, items: &[SettledItem]) {
        items.iter().for_each(|item| self.report(Event::Settled(item)));
    }
}

/// Returns the decline of a task that has not started, which also restores its rate limits.
pub(super) fn unstarted(delay_ms: u64, error: Option<String>) -> Action {
    let (delay_ms, decline_ms) = (Some(delay_ms), Some(bounded_millis(Duration::MAX)));
    Action::Nack(NackRequest { error, delay_ms, decline_ms, ..NackRequest::default() })
}

/// Returns the end of an attempt whose value cannot be opened or stored.
pub(super) fn without_value(error: &Error) -> NackRequest {
    let decline_ms = error.is_unavailable().then(|| bounded_millis(Duration::MAX));
    NackRequest { dead: decline_ms.is_none(), decline_ms, ..without_retry(error.to_string()) }
}

/// Returns true if a result or a report can be the cause of a rejection.
pub(super) const fn rejects_content(problem: &Problem) -> bool {
    matches!(problem.code, Code::MalformedJson | Code::InvalidArgument | Code::BodyTooLarge)
}

/// A retry would repeat the effects of a handler that has succeeded, and fail in the same way.
fn without_retry(error: String) -> NackRequest {
    NackRequest { error: Some(error), dead: true, ..NackRequest::default() }
}

fn rejected(settlement: &Settlement, problem: &Problem) -> SettledItem {
    let (code, detail) = (Some(problem.code), Some(problem.detail.clone()));
    SettledItem { code, detail, ..item(settlement.lease, problem.status) }
}

const fn item(lease: LeaseId, status: u16) -> SettledItem {
    SettledItem {
        lease,
        status,
        code: None,
        detail: None,
        task: Some(lease.task),
        state: None,
        attempt: None,
        expires_at: None,
        cancelled: None,
    }
}
