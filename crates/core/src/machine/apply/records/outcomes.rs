//! Appends the outcomes of children to their parents.

use std::collections::BTreeMap;

use bytes::Bytes;
use ferry_types::TaskId;

use super::require_room_for;
use crate::Feature;
use crate::StateName;
use crate::command::{Record, RecordKind};
use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::machine::task::{Task, error_line};
use crate::row::{Durable, LeftoverRow, Life};

const SEALED_LINE: &str = "(sealed)\n$ferry:value siv1.";

/// A task that has ended or was removed.
pub(in crate::machine::apply) struct Ending {
    id: TaskId,
    durable: Durable,
    life: Life,
    /// `Unknown` if it was removed before its end.
    state: StateName,
    error: String,
    is_dead_letter: bool,
    is_undone: bool,
}

impl Ending {
    #[cold]
    pub(in crate::machine::apply) fn of(id: TaskId, task: &Task) -> Self {
        let error = task.last_error().filter(|_| task.is_dead()).unwrap_or_default();
        Self {
            id,
            durable: task.durable().copied().unwrap_or_default(),
            life: task.life(),
            state: if task.is_unfinished() { StateName::Unknown } else { task.state().name() },
            // Only the parent can find the first line of a sealed error.
            error: if error.contains(SEALED_LINE) { error } else { error_line(error, true) }.into(),
            is_dead_letter: task.died_in().is_some(),
            is_undone: task.is_undone(),
        }
    }
}

impl ApplyContext<'_> {
    /// Notes what follows for the parent and the children. Neither changes yet.
    pub(in crate::machine::apply) fn note_ending(
        &mut self,
        Ending { id, durable, state, error, is_dead_letter, is_undone, .. }: Ending,
    ) {
        let is_deleted_letter = is_dead_letter
            && state == StateName::Unknown
            && self.machine.has(Feature::DurableReturns);
        let is_abandoned = is_undone
            || !is_deleted_letter && !matches!(state, StateName::Succeeded | StateName::Dead);
        let has_open_child =
            || self.machine.has(Feature::Revivals) && self.machine.next_open_child(id).is_some();
        if is_abandoned && (durable.unfinished_children() > 0 || has_open_child()) {
            self.leave(LeftoverRow { task: id.get(), ..LeftoverRow::default() });
        }
        if state == StateName::Succeeded {
            self.retire_dead_children(id);
        }
        if !durable.owes_outcome {
            return;
        } else if durable.summed_with > 0 {
            return self.note_summed_ending(id, durable, state);
        }
        let parent = TaskId::new(durable.parent);
        let task = self.machine.known_task(parent).filter(|it| it.takes_outcome_of(id));
        let footprint = task.map(Task::footprint);
        let index = footprint.map_or(u64::MAX, |_| self.index.get());
        let index = if self.machine.has(Feature::RetiredChildren) { index } else { 0 };
        self.machine.tasks.unlink(parent, id, index);
        let Some(footprint) = footprint else { return };
        if state != StateName::Succeeded {
            self.pass_on_doubt(id, parent);
        }
        // The delivery cannot be left to a later entry, so it counts now.
        self.work.add_task(parent, footprint);
        self.work.add(2 * TASK_STEPS);
        let (kind, state) = (RecordKind::Outcome.into(), state.into());
        let is_whole = self.machine.has(Feature::Sealing);
        let error = if is_whole { error } else { error_line(&error, true).into() };
        let outcome = Record {
            kind,
            child: durable.child,
            task: id.get(),
            state,
            error,
            ..Record::default()
        };
        self.record_changes().outcomes.push((parent, outcome));
    }

    pub(in crate::machine::apply) fn note_removal(&mut self, ending: Ending) {
        if ending.durable.records > 0 {
            self.leave(LeftoverRow {
                task: ending.id.get(),
                records: ending.durable.records,
                first: ending.life.first_record,
                ..LeftoverRow::default()
            });
        }
        self.note_ending(ending);
    }

    /// Appends the outcomes of this entry, with the results of its acks.
    pub(in crate::machine::apply) fn deliver_outcomes(&mut self) {
        self.add_sums();
        let outcomes = std::mem::take(&mut self.record_changes().outcomes);
        if outcomes.is_empty() {
            return;
        }
        let mut results: BTreeMap<_, _> = self.changes.results.iter().cloned().collect();
        for (id, mut outcome) in outcomes {
            let child = TaskId::new(outcome.task);
            let Some(parent) = self.machine.known_task(id).filter(|it| it.takes_outcome_of(child))
            else {
                continue;
            };
            if outcome.state() == StateName::Succeeded && outcome.summed == 0 {
                outcome.value = results.remove(&child).unwrap_or_default();
            }
            if require_room_for(id, parent, std::slice::from_ref(&outcome)).is_err() {
                (outcome.value, outcome.error, outcome.omitted) =
                    (Bytes::new(), String::new(), true);
            }
            self.append_records(id, [outcome]);
        }
    }
}
