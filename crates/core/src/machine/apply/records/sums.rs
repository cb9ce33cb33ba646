//! Lets the children of one request count as one, which ends when each of them has ended once.

use std::collections::BTreeMap;

use ferry_types::TaskId;

use crate::StateName;
use crate::command::{Record, RecordKind};
use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::row::{Durable, LeftoverRow, Sums};

impl ApplyContext<'_> {
    /// Begins to count the outcomes of new children.
    pub(crate) fn begin_sums(&mut self, first: u64, tasks: u32) {
        let sums = Some(Sums { tasks, succeeded: 0 });
        let row = LeftoverRow { task: first, sums, ..LeftoverRow::default() };
        self.work.add(TASK_STEPS);
        self.record_changes().changed_leftovers.insert(row.key());
        self.machine.add_leftover(row);
    }

    /// Notes the first ending of such a child. It is counted at the end of the entry.
    pub(super) fn note_summed_ending(&mut self, id: TaskId, child: Durable, state: StateName) {
        // The parent never takes it up again, so it can be retried like any other task.
        self.machine.tasks.unlink(TaskId::new(child.parent), id, u64::MAX);
        self.work.add(TASK_STEPS);
        self.record_changes().summed.push((child, state == StateName::Succeeded));
    }

    /// Counts the endings of this entry, and adds the outcomes that they complete.
    pub(super) fn add_sums(&mut self) {
        let mut changed = BTreeMap::new();
        for (child, has_succeeded) in std::mem::take(&mut self.record_changes().summed) {
            let key = (LeftoverRow::SUMS, child.summed_with);
            if let Some(sums) =
                self.machine.kept_records.get_mut(&key).and_then(|it| it.sums.as_mut())
            {
                sums.succeeded += u32::from(has_succeeded);
                changed.insert(key, (child, *sums));
            }
        }
        for (key, (child, Sums { tasks, succeeded })) in changed {
            self.record_changes().changed_leftovers.insert(key);
            let (parent, first) = (TaskId::new(child.parent), child.summed_with);
            if self.machine.tasks.has_child_among(parent, first..first + u64::from(tasks)) {
                continue;
            }
            self.machine.kept_records.remove(&key);
            let outcome = Record {
                kind: RecordKind::Outcome.into(),
                child: child.child,
                task: first,
                state: StateName::Succeeded.into(),
                value: format!(r#"{{"succeeded":{succeeded},"failed":{}}}"#, tasks - succeeded)
                    .into(),
                summed: tasks,
                ..Record::default()
            };
            self.record_changes().outcomes.push((parent, outcome));
        }
    }
}
