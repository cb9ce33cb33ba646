//! Copies the readable rows of a damaged state.

mod records;
mod references;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use bytes::Bytes;
use ferry_core::row::CountersRow;
use ferry_types::TaskId;

use super::db::{Db, rows_of_type};
use super::keyspace::{
    APPLIED_KEY, COUNTERS_KEY, Keyspace, MEMBERSHIP_KEY, archived_key, payload_key, queue_key,
    record_key, report_key, result_key, task_key,
};
use super::layout::{CurrentRow, Layout};
use super::{State, StateOptions, existing_state, load};
use crate::StoreError;

/// In a larger gap, only the numbers of known tasks are tried.
const GAP_MAX: u64 = 10_000_000;

/// The tasks and rows that a damaged state has lost.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Losses {
    /// Tasks that are left out, because they, their payloads, results or records cannot be read.
    pub tasks: BTreeSet<TaskId>,
    /// Other types of rows of which some may be missing.
    pub types: Vec<String>,
    /// True if the log was applied to a state that lacks rows on which its effects depend.
    pub affects_log: bool,
}

/// The rows that could not be copied.
#[derive(Default)]
pub(crate) struct Unreadable {
    rows_of_tasks: Vec<(Keyspace, TaskId)>,
    types: Vec<Keyspace>,
}

/// Creates a state in `to_group` from the readable rows of `from_group`.
pub(crate) fn copy(from_group: &Path, to_group: &Path) -> Result<Unreadable, StoreError> {
    let (from, layout) = (Db::open_damaged(&current(from_group)?)?, Layout::open(to_group)?);
    let number = layout.next_number();
    let to = Db::create(&layout.state(number), StateOptions::default())?;
    let mut copy = Copier { from, to, tasks: BTreeSet::new() };
    // Without these rows, nothing else has a meaning.
    for key in [&APPLIED_KEY[..], &COUNTERS_KEY] {
        copy.from.get(key)?.map_or(Ok(()), |value| copy.row(key, &value))?;
    }
    let counters = copy.from.get(&COUNTERS_KEY)?.unwrap_or_default();
    let CountersRow { next_task, next_queue, .. } = copy.from.decode(&COUNTERS_KEY, &counters)?;
    copy.row_if_readable(&MEMBERSHIP_KEY)?;

    let (mut gaps, mut unreadable) = (Vec::new(), Unreadable::default());
    for keyspace in
        Keyspace::ALL.into_iter().filter(|it| !matches!(it, Keyspace::Meta | Keyspace::Counters))
    {
        match copy.scan_both_ends(keyspace)? {
            Some(gap) if is_of_task(keyspace) => {
                gaps.push((keyspace, *gap.start(), next_task.min(*gap.end())))
            }
            Some(_) => unreadable.types.push(keyspace),
            None => {}
        }
    }
    // A damaged block hides the rows of other files from a scan, but not from a lookup.
    if unreadable.types.contains(&Keyspace::Queue) {
        (0..next_queue).try_for_each(|queue| copy.row_if_readable(&queue_key(queue)))?;
    }
    for (keyspace, first, last) in gaps {
        let numbers: Vec<u64> =
            match keyspace == Keyspace::Task && last.saturating_sub(first) <= GAP_MAX {
                true => (first..=last).collect(),
                false => copy.tasks.range(first..).copied().take_while(|it| *it <= last).collect(),
            };
        for id in numbers.into_iter().map(TaskId::new) {
            let key = key_of(keyspace, id);
            match copy.from.get(&key) {
                Ok(value) => value.map_or(Ok(()), |value| copy.row(&key, &value))?,
                // Each task has a payload, except failure tasks, whose loss thus goes unlisted.
                Err(_) if matches!(copy.from.get(&payload_key(id)), Ok(None)) => {}
                Err(_) => unreadable.rows_of_tasks.push((keyspace, id)),
            }
        }
    }
    copy.to.flush()?;
    if unreadable.types.contains(&Keyspace::Record) {
        for (id, span) in records::needed_records(&copy.to)? {
            span.numbers().try_for_each(|number| copy.row_if_readable(&record_key(id, number)))?;
        }
        copy.to.flush()?;
    }
    layout.write_current(CurrentRow { state: number, snapshot: None })?;
    Ok(unreadable)
}

struct Copier {
    from: Db,
    to: Db,
    /// The numbers of all tasks of which a row was read.
    tasks: BTreeSet<u64>,
}

impl Copier {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.tasks.extend(number_in(key).filter(|_| Keyspace::of(key).is_some_and(is_of_task)));
        self.to.write(|table| table.put(key, Bytes::copy_from_slice(value)))
    }

    fn row_if_readable(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.from.get(key).ok().flatten().map_or(Ok(()), |value| self.row(key, &value))
    }

    /// Copies rows up to the first damage, and back to the last. Returns the numbers between.
    fn scan_both_ends(
        &mut self,
        keyspace: Keyspace,
    ) -> Result<Option<RangeInclusive<u64>>, StoreError> {
        let Self { from, to, tasks } = self;
        let (mut first, mut last) = (1, u64::MAX);
        for (is_forward, reached) in [(true, &mut first), (false, &mut last)] {
            let mut rows = from.files().raw_iterator_opt(rows_of_type(keyspace as u8));
            if is_forward {
                rows.seek_to_first()
            } else {
                rows.seek_to_last()
            }
            while let Some((key, value)) = rows.item() {
                *reached = number_in(key).unwrap_or(*reached);
                tasks.extend(is_of_task(keyspace).then_some(*reached));
                to.write(|table| table.put(key, Bytes::copy_from_slice(value)))?;
                if is_forward { rows.next() } else { rows.prev() }
            }
            if rows.status().is_ok() {
                return Ok(None);
            }
        }
        Ok(Some(first..=last))
    }
}

impl Unreadable {
    pub(crate) fn affects_log(&self) -> bool {
        let mut damaged = self.rows_of_tasks.iter().map(|row| &row.0).chain(&self.types);
        damaged.any(|keyspace| load::loader(*keyspace).is_some())
    }

    /// Makes the copy in `group` fit to be loaded.
    pub(crate) fn repair(&self, group: &Path) -> Result<(), StoreError> {
        references::repair(&Db::open(&current(group)?, StateOptions::default())?).map(drop)
    }

    /// Removes the incomplete tasks. Comes after the log was applied, whose effects depend on them.
    pub(crate) fn remove_from(self, state: &State) -> Result<Losses, StoreError> {
        let (db, mut losses) = (state.db(), Losses::default());
        for &(keyspace, id) in &self.rows_of_tasks {
            let exists = keyspace == Keyspace::Task || state.has_task(id)?;
            if exists && keyspace != Keyspace::Report && db.get(&key_of(keyspace, id))?.is_none() {
                remove_task(&db, id)?;
                losses.tasks.insert(id);
            }
        }
        db.flush()?;
        losses.tasks.extend(records::remove_incomplete_tasks(state)?);
        losses.tasks.extend(references::remove_tasks_without_payload(&db)?);
        records::repair(state)?;
        references::remove_spilled_rows(state)?;
        references::fail_dependencies(&db, references::repair(&db)?)?;
        losses.affects_log = self.affects_log();
        let reports =
            self.rows_of_tasks.iter().map(|row| &row.0).find(|it| **it == Keyspace::Report);
        losses.types = self.types.iter().chain(reports).map(|it| format!("{it:?}")).collect();
        Ok(losses)
    }
}

fn remove_task(db: &Db, id: TaskId) -> Result<(), StoreError> {
    let keys =
        [task_key(id), archived_key(id.get()), payload_key(id), result_key(id), report_key(id)];
    db.write(|table| keys.iter().for_each(|key| table.delete(key)))
}

fn current(group: &Path) -> Result<std::path::PathBuf, StoreError> {
    let layout = Layout::unchanged(group);
    let missing = || StoreError::corrupt(&layout.current_path(), "the file is missing");
    existing_state(&layout, layout.read_current()?.ok_or_else(missing)?)
}

fn is_of_task(keyspace: Keyspace) -> bool {
    matches!(keyspace, Keyspace::Task | Keyspace::Payload | Keyspace::Result | Keyspace::Report)
}

fn key_of(keyspace: Keyspace, id: TaskId) -> [u8; 9] {
    let mut key = task_key(id);
    key[0] = keyspace as u8;
    key
}

fn number_in(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(1..)?.try_into().ok()?))
}
