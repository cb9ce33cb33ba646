use std::collections::BTreeMap;

use ferry_api as api;
use ferry_api::TaskState;
use ferry_core::Direction;
use ferry_core::command::{Awaited, OldRecords, Skipped, TaskAction, TaskFilter};
use ferry_core::row::TimeOffset;
use ferry_types::values::parse_labels;
use ferry_types::{FailureId, TaskId, Timestamp};

use super::state_name;
use crate::request::{NAME_GRAMMAR, Query};
use crate::response::ApiError;

/// The query of `GET /v1/tasks`.
pub(crate) struct TaskSearch {
    pub(crate) filter: TaskFilter,
    pub(crate) direction: Direction,
    /// Text that the payloads must contain.
    pub(crate) payload: Option<String>,
    pub(crate) ancestor: Option<TaskId>,
    pub(crate) wants_counts: bool,
}

impl TaskSearch {
    pub(crate) fn parse(
        query: &Query,
        now: Timestamp,
        offset: TimeOffset,
    ) -> Result<Self, ApiError> {
        let text = |name| query.get(name).map(str::to_owned);
        let age = |name| query.parsed::<u64>(name, "a number of milliseconds");
        let time = |name| {
            let invalid = || ApiError::invalid(name, "must be a time such as 2026-01-31T12:00:00Z");
            query
                .get(name)
                .map(|text| Timestamp::parse_rfc3339(text).ok_or_else(invalid))
                .transpose()
        };
        let filter = api::TaskFilter {
            queue: query.parsed("queue", NAME_GRAMMAR)?,
            state: query.parsed("state", TaskState::GRAMMAR)?,
            worker: query.parsed("worker", "the name of a worker")?,
            task_type: text("type"),
            key: text("key"),
            unique: text("unique"),
            parent: query.parsed("parent", "the id of a task, such as t42")?,
            waits_for: query.parsed("waits_for", "signal, children or sleep")?,
            labels: query.get("labels").map_or_else(|| Ok(BTreeMap::new()), labels)?,
            error: text("error"),
            failure: query
                .parsed("failure", "the id of a group of failures, such as f3c9a51e07b2d8846")?,
            min_age_ms: age("min_age_ms")?,
            max_age_ms: age("max_age_ms")?,
            since: time("since")?,
            until: time("until")?,
        };
        filter.check_in_queue()?;
        let direction = match query.get("order") {
            None | Some("oldest") => Direction::Ascending,
            Some("newest") => Direction::Descending,
            Some(_) => return Err(ApiError::invalid("order", "must be oldest or newest")),
        };
        let (payload, wants_counts) = (text("payload"), query.flag("counts", false)?);
        let ancestor = query.parsed("ancestor", "the id of a task, such as t42")?;
        Ok(Self {
            filter: task_filter(filter, now, offset),
            direction,
            payload,
            ancestor,
            wants_counts,
        })
    }
}

fn labels(text: &str) -> Result<BTreeMap<String, String>, ApiError> {
    parse_labels(text).map_err(|reason| api::InvalidField::new("labels", reason).into())
}

/// Converts a checked filter. Ages are relative to `now`.
pub(crate) fn task_filter(
    filter: api::TaskFilter,
    now: Timestamp,
    offset: TimeOffset,
) -> TaskFilter {
    let replicated = |real| offset.replicated(real).as_millis();
    let until = filter.until.map(|at| replicated(at).saturating_sub(1));
    let ago = |age: u64| now.as_millis().saturating_sub(age);
    TaskFilter {
        queue: filter.queue.map(|queue| queue.as_str().into()),
        state: filter.state.map(|state| state_name(state).into()),
        worker: filter.worker.map(|worker| worker.as_str().into()),
        task_type: filter.task_type,
        key: filter.key,
        unique: filter.unique,
        parent: filter.parent.map(TaskId::get),
        waits_for: filter.waits_for.map(|event| awaited(event).into()),
        labels: filter.labels,
        error: filter.error,
        failure: filter.failure.map(FailureId::get),
        since_at_most_ms: filter.min_age_ms.map(ago).into_iter().chain(until).min(),
        since_at_least_ms: filter.max_age_ms.map(ago).max(filter.since.map(replicated)),
    }
}

const fn awaited(event: api::Awaited) -> Awaited {
    match event {
        api::Awaited::Signal => Awaited::Signal,
        api::Awaited::Children => Awaited::Children,
        api::Awaited::Sleep | _ => Awaited::Sleep,
    }
}

pub(crate) fn task_action(action: api::TaskAction) -> TaskAction {
    match action {
        api::TaskAction::Cancel => TaskAction::Cancel,
        api::TaskAction::Retry => TaskAction::Retry,
        api::TaskAction::RunNow => TaskAction::RunNow,
        api::TaskAction::Delete => TaskAction::Delete,
        api::TaskAction::Set => TaskAction::Set,
        api::TaskAction::Copy => TaskAction::Copy,
        api::TaskAction::Move => TaskAction::Move,
    }
}

pub(crate) fn old_records(choice: Option<api::OldRecords>) -> i32 {
    let choice = match choice {
        None => OldRecords::Unset,
        Some(api::OldRecords::Keep) => OldRecords::Keep,
        Some(api::OldRecords::Discard) => OldRecords::Discard,
    };
    choice.into()
}

pub(crate) fn skipped(counts: Option<Skipped>) -> Option<api::Skipped> {
    let (counts, mut skipped) = (counts?, api::Skipped::default());
    (skipped.failure_tasks, skipped.handled) = (counts.failure_tasks, counts.handled);
    (skipped.wrong_state, skipped.no_such_step) = (counts.wrong_state, counts.no_such_step);
    (skipped.queue_full, skipped.forbidden) = (counts.queue_full, counts.forbidden);
    skipped.needs_workflow = counts.needs_workflow;
    Some(skipped)
}
