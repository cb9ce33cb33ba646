//! Keeps lost records from repeating steps, and lost children from stalling their parents.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::StateName;
use ferry_core::command::{Record, RecordKind};
use ferry_core::row::{Durable, LeftoverRow, RecordRow, RecordSpan, TaskRow};
use ferry_types::TaskId;
use prost::Message;

use super::references::retain;
use crate::state::db::Db;
use crate::state::keyspace::{Keyspace, record_key, task_key};
use crate::{State, StoreError};

/// Returns the records of all tasks, and those that failure tasks read.
pub(super) fn needed_records(db: &Db) -> Result<Vec<(TaskId, RecordSpan)>, StoreError> {
    let mut spans = Vec::new();
    retain(db, Keyspace::Task, |task: &mut TaskRow| {
        spans.extend(task.durable.as_ref().map(|_| (TaskId::new(task.id), task.record_span())));
        spans.extend(task.failed.as_ref().and_then(|it| Some((TaskId::new(it.task), it.records?))));
        true
    })?;
    Ok(spans)
}

fn durable_tasks(db: &Db) -> Result<BTreeMap<TaskId, (Durable, RecordSpan)>, StoreError> {
    let mut tasks = BTreeMap::new();
    retain(db, Keyspace::Task, |task: &mut TaskRow| {
        tasks.extend(
            task.durable
                .as_deref()
                .map(|durable| (TaskId::new(task.id), (*durable, task.record_span()))),
        );
        true
    })?;
    Ok(tasks)
}

/// Removes and returns the tasks that lack a record.
pub(super) fn remove_incomplete_tasks(state: &State) -> Result<Vec<TaskId>, StoreError> {
    let (db, mut removed) = (state.db(), Vec::new());
    for (id, (_, span)) in durable_tasks(&db)? {
        if state.records(id, span)?.is_none() {
            super::remove_task(&db, id)?;
            removed.push(id);
        }
    }
    db.flush().map(|()| removed)
}

/// Deletes the records of lost tasks, and reports lost children to their parents as deleted.
pub(super) fn repair(state: &State) -> Result<(), StoreError> {
    let db = state.db();
    let tasks = durable_tasks(&db)?;
    // The records of a removed task may wait for its failure task.
    let mut left = BTreeSet::new();
    retain(&db, Keyspace::Leftover, |row: &mut LeftoverRow| {
        left.extend((row.key().0 == LeftoverRow::RECORDS).then_some(row.task));
        true
    })?;
    retain(&db, Keyspace::Record, |row: &mut RecordRow| {
        left.contains(&row.task) || state.has_task(TaskId::new(row.task)).unwrap_or(true)
    })?;
    // Each life of a parent uses the same numbers, and the child of the latest has the highest id.
    let owing = tasks.iter().filter(|(_, (it, _))| it.owes_outcome);
    let owing: BTreeMap<_, _> =
        owing.map(|(id, (it, _))| ((it.parent, it.child), id.get())).collect();
    for (id, (mut durable, span)) in
        tasks.into_iter().filter(|(_, (it, _))| it.unfinished_children() > 0)
    {
        let key = task_key(id);
        let mut task: TaskRow = db.decode(&key, &db.get(&key)?.unwrap_or_default())?;
        if task.state().is_finished() && task.state() != StateName::Dead {
            continue;
        }
        let records = state.records(id, span)?.unwrap_or_default();
        let at_ms = records.last().map_or(0, |record| record.at_ms);
        let outcomes = records.iter().filter(|it| it.kind() == RecordKind::Outcome);
        let ended: BTreeSet<_> = outcomes.map(|outcome| outcome.child).collect();
        for child in (0..durable.children).filter(|it| {
            !ended.contains(it) && owing.get(&(id.get(), *it)) < Some(&task.life().first_child)
        }) {
            let record =
                Record { kind: RecordKind::Outcome.into(), child, at_ms, ..Record::default() };
            let row = RecordRow { task: id.get(), number: span.number(durable.records), record };
            durable = durable.with(&row.record);
            db.write(|table| table.put(&record_key(id, row.number), row.encode_to_vec().into()))?;
        }
        if task.state() == StateName::Scheduled && durable.has_reached(durable.wake) {
            (task.run_at_ms, durable.waits) = (None, false);
        }
        task.durable = Some(Box::new(durable));
        db.write(|table| table.put(&key, task.encode_to_vec().into()))?;
    }
    db.flush()
}
