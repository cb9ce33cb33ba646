//! Records and waits.

use ferry_api as api;
use ferry_core::command::{OpenStep, Record, RecordKind, Wake};
use ferry_core::row::{OutputRow, TimeOffset};
use ferry_core::{StateName, TaskView};
use ferry_types::{TaskId, record_names};

use super::task::{json_bytes, raw_json};
use super::{state_name, task_state};

const KINDS: [(api::RecordKind, RecordKind); 9] = [
    (api::RecordKind::Result, RecordKind::Result),
    (api::RecordKind::Failure, RecordKind::Failure),
    (api::RecordKind::Sleep, RecordKind::Sleep),
    (api::RecordKind::Wait, RecordKind::Wait),
    (api::RecordKind::Decision, RecordKind::Decision),
    (api::RecordKind::Restart, RecordKind::Restart),
    (api::RecordKind::Children, RecordKind::Children),
    (api::RecordKind::Outcome, RecordKind::Outcome),
    (api::RecordKind::Signal, RecordKind::Signal),
];

fn stored_kind(kind: api::RecordKind) -> i32 {
    KINDS.iter().find(|it| it.0 == kind).expect("the kind was checked").1.into()
}

fn is_note(kind: api::RecordKind, name: &str) -> bool {
    kind < api::RecordKind::Outcome
        && record_names::NOTES.contains(&api::RecordDocument::split_name(name).1)
}

pub(super) fn new_record(record: api::NewRecord) -> Record {
    let api::NewRecord { kind, name, occurrence, value, duration_ms, digest, .. } = record;
    let value = value.map(json_bytes).unwrap_or_default();
    Record {
        kind: stored_kind(kind),
        is_note: is_note(kind, &name),
        digest: digest.unwrap_or_default(),
        name,
        occurrence,
        value,
        duration_ms,
        ..Record::default()
    }
}

pub(crate) fn imported_record(record: api::RecordDocument, offset: TimeOffset) -> Record {
    Record {
        kind: stored_kind(record.kind),
        is_note: is_note(record.kind, &record.name),
        digest: record.digest.unwrap_or_default(),
        name: record.name,
        occurrence: record.occurrence,
        value: record.value.map(json_bytes).unwrap_or_default(),
        at_ms: offset.recorded(record.at).as_millis(),
        duration_ms: record.duration_ms,
        child: record.child.unwrap_or_default(),
        task: 0,
        count: record.count.unwrap_or_default(),
        state: record.state.map_or(StateName::Unknown, state_name).into(),
        error: record.error.unwrap_or_default(),
        omitted: record.omitted,
        summed: record.summed.unwrap_or_default(),
    }
}

pub(crate) fn record_document(record: Record, offset: TimeOffset) -> api::RecordDocument {
    let (kind, mut document) = (record.kind(), api::RecordDocument::default());
    document.kind = KINDS.iter().find(|it| it.1 == kind).map_or(api::RecordKind::Other, |it| it.0);
    document.at = offset.real_of_millis(record.at_ms);
    document.value = raw_json(&record.value);
    document.child =
        matches!(kind, RecordKind::Children | RecordKind::Outcome).then_some(record.child);
    document.task = (record.task > 0).then(|| TaskId::new(record.task));
    document.count = (record.count > 0).then_some(record.count);
    document.summed = (record.summed > 0).then_some(record.summed);
    document.state = Some(record.state()).filter(|it| *it != StateName::Unknown).map(task_state);
    document.error = Some(record.error).filter(|error| !error.is_empty());
    document.digest = Some(record.digest).filter(|digest| !digest.is_empty());
    (document.name, document.occurrence) = (record.name, record.occurrence);
    (document.duration_ms, document.omitted) = (record.duration_ms, record.omitted);
    document
}

pub(crate) fn wake(wake: api::Wake) -> Wake {
    Wake { signals: wake.signals.unwrap_or(0), outcomes: wake.outcomes.unwrap_or(0) }
}

pub(super) fn wake_document(Wake { signals, outcomes }: Wake) -> api::Wake {
    api::Wake::new((signals > 0).then_some(signals), (outcomes > 0).then_some(outcomes))
}

/// Returns the reported steps that no record has ended since.
pub(crate) fn open_steps(
    row: OutputRow,
    task: &TaskView,
    records: &[api::RecordDocument],
    offset: TimeOffset,
) -> Vec<api::StepDocument> {
    if task.state == StateName::Succeeded || row.token < task.payload_token {
        return Vec::new();
    }
    let is_live = task.lease.as_ref().is_some_and(|lease| lease.id.token.get() == row.token);
    let is_open = |step: &OpenStep| {
        let start = offset.real_of_millis(row.at_ms.saturating_sub(step.running_ms));
        let is_later = |it: &&api::RecordDocument| match (it.kind, &step.error) {
            (api::RecordKind::Result, _) | (api::RecordKind::Failure, Some(_)) => true,
            (_, Some(_)) => it.at > offset.real_of_millis(row.at_ms),
            (_, None) => it.at > start,
        };
        let id = Some((step.name.clone(), step.occurrence));
        !records.iter().filter(is_later).any(|it| it.step() == id)
    };
    let document = |step: OpenStep| {
        let mut it = api::StepDocument::default();
        it.state = match (&step.error, is_live) {
            (Some(_), _) => api::StepState::Failed,
            (None, true) => api::StepState::Running,
            (None, false) => api::StepState::Interrupted,
        };
        (it.at, it.duration_ms) = (offset.real_of_millis(row.at_ms), Some(step.running_ms));
        (it.name, it.occurrence, it.error, it.tries) =
            (step.name, step.occurrence, step.error, Some(row.tries));
        it
    };
    row.steps.into_iter().filter(is_open).map(document).collect()
}
