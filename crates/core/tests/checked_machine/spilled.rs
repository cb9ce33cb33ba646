//! Does for spilled errors and histories what the leader and the store do, and checks their rows.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::command::ErrorMatches;
use ferry_core::row::{ErrorKey, TaskRow, history_slots};
use ferry_core::{Change, Command, Entry, Feature, HistoryView, Outcome, Reply, TaskView};
use ferry_types::TaskId;

use super::CheckedMachine;

#[derive(Default)]
pub(super) struct SpilledRows {
    pub(super) errors: BTreeMap<ErrorKey, String>,
    pub(super) histories: BTreeMap<(u64, u32), Vec<u8>>,
    /// The death of each dead letter, under its id and the first token after its move.
    deaths: BTreeMap<(u64, u64), String>,
}

impl CheckedMachine {
    pub(crate) fn history(&self, id: TaskId) -> Option<Vec<HistoryView>> {
        self.machine.queue_of_task(id)?;
        let mut row = self.stored.tasks[&id].clone();
        let part = |slot| self.stored.spilled.histories[&(row.id, slot)].clone();
        row.history =
            history_slots(row.spilled_histories).flat_map(part).chain(row.history).collect();
        self.machine.history(row)
    }

    /// Returns a task as if nothing were spilled.
    pub(crate) fn task_row(&self, id: TaskId) -> Option<TaskRow> {
        let mut row = self.machine.task_row(id)?;
        self.fill(&mut row);
        Some(row)
    }

    pub(crate) fn with_errors(&self, mut view: TaskView) -> TaskView {
        for (key, field) in view.spilled_errors() {
            *field = Some(self.stored.spilled.errors[&key].clone());
        }
        view
    }

    fn fill(&self, row: &mut TaskRow) {
        if let Some(error) = row.spilled_error.take() {
            row.last_error = Some(self.stored.spilled.errors[&error.key(row.id)].clone());
        }
        row.moved.iter_mut().for_each(|moved| moved.death = None);
    }

    pub(super) fn fill_replies(&self, outcomes: &mut [Outcome]) {
        for outcome in outcomes {
            let row = match &mut outcome.result {
                Ok(Reply::TaskChanged(changed)) => Some(&mut changed.row),
                Ok(Reply::Enqueued(it)) => {
                    it.existing.first_mut().and_then(|it| it.row.as_deref_mut())
                }
                _ => None,
            };
            let Some(row) = row else { continue };
            // The error of a repeated reply may be gone.
            row.spilled_error.take_if(|_| outcome.replayed);
            self.fill(row);
        }
    }

    pub(super) fn search_errors(&self, entry: &mut Entry) {
        for proposal in &mut entry.proposals {
            if let Some(Command::ChangeTasks(change)) = &mut proposal.command
                && let Some(text) = change.filter.error_text()
            {
                let mut matches = ErrorMatches { index: self.index, ..ErrorMatches::default() };
                let keys =
                    self.stored.tasks.values().filter_map(|it| Some(it.spilled_error?.key(it.id)));
                keys.filter(|key| self.stored.spilled.errors[key].contains(text))
                    .for_each(|key| matches.insert(key.task));
                change.error_matches.get_or_insert(matches);
            }
        }
    }

    /// Checks that the rows are exactly those of the tasks.
    pub(super) fn check_spilled_rows(&self) {
        let (mut errors, mut histories) = (BTreeSet::new(), BTreeSet::new());
        for row in self.stored.tasks.values() {
            let slots = (0..3).filter(|slot| row.error_slots >> slot & 1 == 1);
            errors.extend(slots.map(|slot| ErrorKey { task: row.id, slot }));
            errors.extend(row.failed.as_ref().and_then(|failed| failed.error_key));
            histories.extend(history_slots(row.spilled_histories).map(|slot| (row.id, slot)));
        }
        assert!(self.stored.spilled.errors.keys().eq(&errors), "the errors do not match the tasks");
        assert!(self.stored.spilled.histories.keys().eq(&histories), "the histories do not match");
    }

    /// Checks that changed tasks are small, and that nothing alters a death.
    pub(super) fn check_small_tasks(&mut self, changes: &[Change]) {
        let rows = changes.iter().filter_map(|change| change.task()?.1);
        for row in rows.filter(|_| self.machine.has(Feature::Spilling)) {
            let mut errors =
                row.last_error.iter().chain(row.failed.iter().flat_map(|it| &it.error));
            assert!(
                errors.all(|it| it.len() <= 32) && row.history.len() <= 512,
                "{row:?} is large"
            );
            if let Some((moved, death)) =
                row.moved.as_ref().zip(self.machine.death(TaskId::new(row.id)))
            {
                let TaskView { last_error, started_at, finished_at, .. } =
                    self.with_errors(death.task);
                let now =
                    format!("{last_error:?} {started_at:?} {finished_at:?} {:?}", death.index);
                let first = self.stored.spilled.deaths.entry((row.id, moved.first_token));
                assert_eq!(
                    *first.or_insert_with(|| now.clone()),
                    now,
                    "the death of t{} changes",
                    row.id
                );
            }
        }
    }
}
