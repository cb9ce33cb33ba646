//! Reads records for responses, and for the commands that depend on them. `apply` cannot read them.

use std::collections::BTreeSet;

use ferry_api::{RecordDocument, RecordKind};
use ferry_core::command::{self, Record, RetryFrom, StartOver};
use ferry_core::row::RecordSpan;
use ferry_core::{Command, StateName};
use ferry_types::{LeaseId, LeaseToken, LogIndex, TaskId, record_names};

use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};
use crate::{access, translate};

/// Number of steps that the error for an unknown one names.
const NAMED_STEPS_MAX: usize = 8;
/// A record without its name and its value.
const RECORD_BYTES: u64 = 128;

/// Reads records of the state at `index`, without the `skipped` first ones. Returns `None` if they
/// have been deleted or replaced since.
pub(crate) async fn read_records(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    id: TaskId,
    whole: RecordSpan,
    skipped: u32,
) -> Result<Option<Vec<Record>>, ApiError> {
    let span = whole.after(skipped);
    if span.count == 0 {
        return Ok(Some(Vec::new()));
    }
    let bytes = services.replica.view(|_, machine| machine.record_bytes(id));
    request.reserve_response(u64::from(bytes) + u64::from(span.count) * RECORD_BYTES).await?;
    let records = read_disk(services, request, index, move |disk| disk.records(id, span)).await?;
    let present = services.replica.view(|_, machine| machine.record_span(id));
    Ok(records.filter(|_| present.is_none_or(|it| it.first == whole.first)))
}

pub(super) const fn are_needed_by(command: &Command) -> bool {
    matches!(command, Command::StartOver(_) | Command::RetryFrom(_))
}

/// Sets the fields of a command that follow from records. The state must be current. If the task is in
/// the wrong state, they stay unset, and `apply` rejects the command or repeats its stored reply.
pub(super) async fn complete(
    services: &Services,
    request: &ApiRequest,
    command: &mut Command,
) -> Result<(), ApiError> {
    if let Command::StartOver(start) = command {
        find_unused_signals(services, request, start).await?;
    } else if let Command::RetryFrom(retry) = command {
        find_step(services, request, retry).await?;
    }
    Ok(())
}

async fn find_unused_signals(
    services: &Services,
    request: &ApiRequest,
    start: &mut StartOver,
) -> Result<(), ApiError> {
    let taken: BTreeSet<_> = start.taken.drain(..).collect();
    let id = TaskId::new(start.task);
    let lease = LeaseId { task: id, token: LeaseToken::new(start.token) };
    let found = services.replica.view(|index, machine| {
        machine.check_lease(lease).ok()?;
        Some((index, machine.record_span(id)?, *machine.task(id)?.durable.unwrap_or_default()))
    });
    let Some((index, span, counts)) = found else { return Ok(()) };
    if taken.last() >= Some(&counts.signals) {
        let rule = format!("must contain numbers below {}, the number of signals", counts.signals);
        return Err(ApiError::invalid("start_over.taken", rule));
    }
    if taken.len() < counts.signals as usize {
        let Some(records) = read_records(services, request, index, id, span, 0).await? else {
            return Ok(());
        };
        let signals =
            (0..).zip(records.into_iter().filter(|it| it.kind() == command::RecordKind::Signal));
        start.signals =
            signals.filter(|(number, _)| !taken.contains(number)).map(|it| it.1).collect();
    }
    start.read = Some(counts);
    Ok(())
}

async fn find_step(
    services: &Services,
    request: &ApiRequest,
    retry: &mut RetryFrom,
) -> Result<(), ApiError> {
    let id = TaskId::new(retry.task);
    let task = services.replica.view(|_, machine| machine.task(id));
    let Some(task) = task.filter(|it| it.state == StateName::Dead) else { return Ok(()) };
    retry.index = task.index.get();
    locate_step(&documents(services, request, id).await?, task.queue.as_str(), retry)
}

/// Sets the first void record of a retry, and its children. `all` are the records of a task in this queue.
pub(super) fn locate_step(
    all: &[RecordDocument],
    queue: &str,
    retry: &mut RetryFrom,
) -> Result<(), ApiError> {
    let visible = access::filter_records(RecordDocument::without_void(all.to_vec()), queue);
    let steps: Vec<_> =
        visible.iter().filter_map(|(at, record)| Some((*at, record.step()?))).collect();
    let wanted = (retry.step.clone(), retry.occurrence);
    let (first, _) =
        *steps.iter().find(|it| it.1 == wanted).ok_or_else(|| unknown_step(retry, &steps))?;

    let (started, ended) = (RecordKind::Children, RecordKind::Outcome);
    let summed =
        |kind| all[first..].iter().filter(move |it| it.kind == kind && it.summed.is_some());
    let ended: BTreeSet<_> = summed(ended).map(|it| it.child).collect();
    if let Some(call) = summed(started).find(|it| !ended.contains(&it.child) && it.task.is_some()) {
        let advice = format!("wait for them, or run `ferry tasks cancel --parent t{}`", retry.task);
        return Err(ApiError::invalid(
            "from",
            format!("precedes {:?}, whose children have not ended; {advice}", call.name),
        ));
    }
    retry.children = children(&all[first..]).collect();
    retry.first = u32::try_from(first).expect("a task has few records");
    Ok(())
}

async fn documents(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
) -> Result<Vec<RecordDocument>, ApiError> {
    let (index, span) = services.replica.view(|index, machine| (index, machine.record_span(id)));
    let records = read_records(services, request, index, id, span.unwrap_or_default(), 0).await?;
    let offset = services.replica.time_offset();
    Ok(records.into_iter().flatten().map(|it| translate::record_document(it, offset)).collect())
}

/// Returns the children that were started with these records.
fn children(records: &[RecordDocument]) -> impl Iterator<Item = u64> {
    let starts = records
        .iter()
        .filter(|it| it.kind == RecordKind::Children && it.name != record_names::REVIVED)
        .filter(|it| it.summed.is_none());
    starts.filter_map(|it| Some((it.task?.get()..).take(it.count? as usize))).flatten()
}

fn unknown_step(retry: &RetryFrom, steps: &[(usize, (String, u32))]) -> ApiError {
    let RetryFrom { task, step, .. } = retry;
    if let Some(last) = steps.iter().filter(|(_, it)| it.0 == *step).map(|(_, it)| it.1).max() {
        return ApiError::invalid(
            "occurrence",
            format!("must be a recorded one; the last of {step:?} is {last}"),
        );
    }
    let mut seen = BTreeSet::new();
    let names = steps.iter().rev().map(|(_, it)| &it.0).filter(|name| seen.insert(*name));
    let names: Vec<_> = names.take(NAMED_STEPS_MAX).map(|name| format!("{name:?}")).collect();
    let known = match names.is_empty() {
        true => "which has none".to_owned(),
        false => format!("such as {}", names.join(", ")),
    };
    let advice = "a step without a record runs again with any retry";
    ApiError::invalid("from", format!("must name a recorded step of t{task}, {known}; {advice}"))
}
