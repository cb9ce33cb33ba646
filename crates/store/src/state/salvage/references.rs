//! Corrects the rows that refer to lost tasks, and replaces lost queues.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::StateName;
use ferry_core::command::QueueSettings;
use ferry_core::row::{EndedRow, FailureRow, KeyTurnRow, QueueRow, TaskRow, WaitRow, WorkflowRow};
use ferry_types::TaskId;
use prost::Message;

use crate::state::db::Db;
use crate::state::keyspace::{Keyspace, ended_key, error_key, payload_key, queue_key};
use crate::state::load;
use crate::{State, StoreError};

/// Returns the missing tasks that others wait for.
pub(super) fn repair(db: &Db) -> Result<BTreeSet<u64>, StoreError> {
    let (mut tasks, mut queues, mut keys) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut dependencies, mut steps) = (BTreeSet::new(), BTreeMap::<_, u64>::new());
    retain(db, Keyspace::Task, |task: &mut TaskRow| {
        tasks.insert(task.id);
        queues.insert(task.queue);
        dependencies.extend(&task.waits_for);
        *steps.entry(task.workflow).or_default() += 1;
        if matches!(task.state(), StateName::Ready | StateName::Retrying)
            || task.expires_at_ms.is_some()
        {
            keys.insert((task.queue, task.options.key.clone()));
        }
        true
    })?;
    let mut readable = BTreeSet::new();
    retain(db, Keyspace::Queue, |it: &mut QueueRow| {
        readable.insert(it.id);
        !it.deleted || queues.contains(&it.id)
    })?;
    for &id in queues.difference(&readable) {
        let row = QueueRow {
            id,
            name: format!("damaged-{id}"),
            paused: true,
            settings: QueueSettings::standard(),
            ..QueueRow::default()
        };
        db.write(|table| table.put(&queue_key(id), row.encode_to_vec().into()))?;
    }
    retain(db, Keyspace::Failure, |it: &mut FailureRow| readable.contains(&it.queue))?;
    retain(db, Keyspace::Lane, |it: &mut KeyTurnRow| {
        readable.contains(&it.queue) && keys.contains(&(it.queue, Some(it.key.clone())))
    })?;
    retain(db, Keyspace::Workflow, |it: &mut WorkflowRow| {
        let steps = steps.get(&Some(it.first_task)).copied().unwrap_or(0);
        it.removed = u64::from(it.tasks).saturating_sub(it.gone.finished() + steps);
        steps > 0
    })?;
    retain(db, Keyspace::Wait, |it: &mut WaitRow| {
        dependencies.insert(it.dependency);
        tasks.contains(&it.task)
    })?;
    db.flush()?;
    Ok(&dependencies - &tasks)
}

/// Removes and returns the failure tasks whose shared payload is lost.
pub(super) fn remove_tasks_without_payload(db: &Db) -> Result<Vec<TaskId>, StoreError> {
    let mut removed = Vec::new();
    retain(db, Keyspace::Task, |task: &mut TaskRow| {
        let payload = task.payload_owner().map(|owner| db.get(&payload_key(TaskId::new(owner))));
        let is_lost = matches!(payload, Some(Ok(None)));
        removed.extend(is_lost.then(|| TaskId::new(task.id)));
        !is_lost
    })?;
    db.flush().map(|()| removed)
}

/// Deletes the errors, histories, output and later reports of lost tasks.
pub(super) fn remove_spilled_rows(state: &State) -> Result<(), StoreError> {
    let (db, mut shared) = (&*state.db(), BTreeSet::new());
    retain(db, Keyspace::Task, |task: &mut TaskRow| {
        shared.extend(task.failed.as_ref().and_then(|it| Some(error_key(it.error_key?))));
        true
    })?;
    for keyspace in [Keyspace::Error, Keyspace::History, Keyspace::Output, Keyspace::LaterReport] {
        load::scan(db, keyspace, |key, _| {
            let id = key[1..].first_chunk().map_or(0, |id| u64::from_be_bytes(*id));
            let is_used = shared.contains(key) || state.has_task(TaskId::new(id))?;
            if is_used { Ok(()) } else { db.write(|table| table.delete(key)) }
        })?;
    }
    db.flush()
}

/// Makes tasks count as failed for those that wait for them, as if they had been purged.
pub(super) fn fail_dependencies(db: &Db, missing: BTreeSet<u64>) -> Result<(), StoreError> {
    for task in missing {
        let key = ended_key(TaskId::new(task));
        if db.get(&key)?.is_none() {
            db.write(|table| {
                table.put(&key, EndedRow { task, failed: true }.encode_to_vec().into())
            })?;
        }
    }
    db.flush()
}

/// Deletes the rows for which `keep` returns false, and stores those that it changes.
pub(super) fn retain<Row: Message + Default + Clone + PartialEq>(
    db: &Db,
    keyspace: Keyspace,
    mut keep: impl FnMut(&mut Row) -> bool,
) -> Result<(), StoreError> {
    load::scan(db, keyspace, |key, value| {
        let before: Row = db.decode(key, value)?;
        let mut row = before.clone();
        match keep(&mut row) {
            true if row == before => Ok(()),
            true => db.write(|table| table.put(key, row.encode_to_vec().into())),
            false => db.write(|table| table.delete(key)),
        }
    })
}
