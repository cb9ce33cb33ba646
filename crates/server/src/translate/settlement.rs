//! Settlements of leases, and their outcomes.

use ferry_api as api;
use ferry_core::command::{self, Action};
use ferry_core::rejection::LeaseNotFound;
use ferry_core::reply::{Accepted, SettleOutcome, SettledItem};
use ferry_core::row::TaskRow;
use ferry_core::row::TimeOffset;
use ferry_core::{Command, Rejection};
use ferry_types::limits::DELAY_MAX;
use ferry_types::{LeaseId, QueueName, TaskId};
use hyper::StatusCode;

use super::task::json_bytes;
use super::{chunk, problem, record, task_state};

/// Returns the command for a dequeue that settles these leases first.
pub(crate) fn dequeue<'a>(
    dequeue: &api::CheckedDequeue,
    queues: &[QueueName],
    settle: impl Iterator<Item = &'a api::Settlement>,
) -> Command {
    Command::Dequeue(command::Dequeue {
        queues: queues.iter().map(|queue| queue.as_str().into()).collect(),
        max: dequeue.max,
        api_key: String::new(),
        key_batch: dequeue.key_batch,
        ahead: dequeue.ahead,
        waiting: dequeue.waiting,
        on_loss: dequeue.on_loss.map(|api::OnLoss { yield_after, restart_ttl, stay, .. }| {
            command::OnLoss { yield_after, restart_ttl, stay }
        }),
        lease_ms: dequeue.lease_ms,
        worker: dequeue.worker.as_ref().map(|worker| worker.as_str().into()),
        settle: settle.cloned().map(settlement).collect(),
    })
}

pub(crate) fn settlement(settlement: api::Settlement) -> command::Settlement {
    let (action, report) = match settlement.action {
        api::Action::Ack(mut request) => {
            let report = request.report.take();
            (Action::Ack(ack(request)), report)
        }
        api::Action::Nack(mut request) => {
            let report = request.report.take();
            (Action::Nack(nack(request)), report)
        }
        api::Action::Extend(api::ExtendRequest { lease_ms, report, late, records, running_ms }) => {
            let records = records.into_iter().map(record::new_record).collect();
            let extend = command::Extend { lease_ms, late, records, running_ms, refused: None };
            (Action::Extend(extend), report)
        }
        api::Action::Release(api::ReleaseRequest { delay_ms, lost, late, wake }) => {
            let has_no_timeout =
                delay_ms == 0 && wake.is_some_and(|it| it.signals.or(it.outcomes).is_some());
            let delay_ms = if has_no_timeout { DELAY_MAX.as_secs() * 1_000 } else { delay_ms };
            let (keeps_key, wake) = (wake.is_some_and(|it| it.retry), wake.map(record::wake));
            let release = command::Release { delay_ms, lost, late, wake, room: None, keeps_key };
            (Action::Release(release), None)
        }
    };
    command::Settlement {
        task: settlement.lease.task.get(),
        token: settlement.lease.token.get(),
        action: Some(action),
        report: report.map(|it| Box::new(self::report(it))),
    }
}

fn report(
    api::Report { progress, log, output, output_offset, output_origins, steps }: api::Report,
) -> command::Report {
    let has_output = output_offset.is_some() || !steps.is_empty();
    let output =
        has_output.then(|| {
            let step = |api::OpenStep { name, occurrence, running_ms, error, .. }| {
                command::OpenStep { name, occurrence, running_ms, error }
            };
            let (offset, steps) =
                (output_offset.unwrap_or(0).into(), steps.into_iter().map(step).collect());
            Box::new(command::NewOutput {
                offset,
                chunks: chunk::lines(&output, &output_origins),
                steps,
            })
        });
    command::Report { progress: progress.map(json_bytes).unwrap_or_default(), log, output }
}

pub(crate) fn ack(ack: api::AckRequest) -> command::Ack {
    let result = ack.result.map(json_bytes).unwrap_or_default();
    command::Ack { result, late: ack.late, running_ms: ack.running_ms }
}

pub(crate) fn nack(nack: api::NackRequest) -> command::Nack {
    command::Nack {
        error: nack.error,
        delay_ms: nack.delay_ms,
        dead: nack.dead,
        decline_ms: nack.decline_ms,
        lost: nack.lost,
        min_delay_ms: nack.min_delay_ms.unwrap_or(0),
    }
}

/// Returns the outcome of settling `lease`.
pub(crate) fn outcome(lease: LeaseId, item: SettledItem) -> Result<Accepted, Rejection> {
    let refused = match item.outcome {
        Some(SettleOutcome::Accepted(accepted)) => return Ok(accepted),
        Some(SettleOutcome::Refused(refused)) => refused.rejection,
        None => None,
    };
    let rejection = refused.expect("the state machine returns an outcome for each settlement");
    // `access` replaces the ids of leases that the caller may not know.
    if matches!(rejection, Rejection::LeaseNotFound(_)) {
        let (task, token) = (lease.task.get(), lease.token.get());
        return Err(Rejection::LeaseNotFound(LeaseNotFound { task, token }));
    }
    Err(rejection)
}

/// Returns the response to an ack, nack or release, or to a `require` in a transaction.
pub(crate) fn settled(accepted: &Accepted) -> api::Settled {
    let (task, state) = (TaskId::new(accepted.task), task_state(accepted.state()));
    api::Settled { task, state, attempt: accepted.attempt }
}

/// Returns the response to a `cancel` in a transaction.
pub(crate) fn settled_row(row: &TaskRow) -> api::Settled {
    let (task, state) = (TaskId::new(row.id), task_state(row.state()));
    api::Settled { task, state, attempt: row.attempt }
}

/// Returns the response to the extension of a lease.
pub(crate) fn extended(accepted: &Accepted, offset: TimeOffset) -> api::Extended {
    api::Extended {
        task: TaskId::new(accepted.task),
        state: task_state(accepted.state()),
        attempt: accepted.attempt,
        expires_at: offset.real_of_millis(accepted.expires_at_ms.unwrap_or_default()),
        cancelled: must_stop(accepted),
        timed_out: accepted.is_overdue,
    }
}

fn must_stop(accepted: &Accepted) -> bool {
    accepted.is_overdue || task_state(accepted.state()) == api::TaskState::Cancelled
}

/// Returns the outcomes of a list of settlements. `leases` has the same order.
pub(crate) fn settled_items(
    leases: impl Iterator<Item = LeaseId>,
    items: Vec<SettledItem>,
    offset: TimeOffset,
) -> Vec<api::SettledItem> {
    let item = |(lease, item)| match outcome(lease, item) {
        Ok(accepted) => api::SettledItem {
            lease,
            status: StatusCode::OK.as_u16(),
            code: None,
            detail: None,
            task: Some(TaskId::new(accepted.task)),
            state: Some(task_state(accepted.state())),
            attempt: Some(accepted.attempt),
            expires_at: accepted.expires_at_ms.map(|at| offset.real_of_millis(at)),
            cancelled: accepted.expires_at_ms.map(|_| must_stop(&accepted)),
        },
        Err(rejection) => {
            let problem = problem(&rejection);
            api::SettledItem {
                lease,
                status: problem.status,
                code: Some(problem.code),
                detail: Some(problem.detail),
                task: problem.task,
                state: problem.state,
                attempt: problem.attempt,
                expires_at: None,
                cancelled: None,
            }
        }
    };
    leases.zip(items).map(item).collect()
}
