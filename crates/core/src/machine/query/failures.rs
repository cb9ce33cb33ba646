//! Lists the groups of failures, with the numbers of their dead and retrying tasks.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferry_types::limits::SWEPT_TASKS_PER_ENTRY_MAX;
use ferry_types::{FailureId, QueueName, TaskId, Timestamp};

use crate::command::TaskFilter;
use crate::machine::Machine;
use crate::machine::search::{Found, Search};
use crate::machine::tables::sum_id;
use crate::machine::task::{Task, error_line};
use crate::row::FailureRow;
use crate::{Direction, StateName};

/// Similar failures of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureView {
    pub id: FailureId,
    pub queue: QueueName,
    pub task_type: Option<String>,
    /// First line of the errors. Words with digits, except status codes, are replaced by `#`.
    pub error: String,
    /// True for all errors of the type that have no group of their own. `error` is then empty.
    pub is_sum: bool,
    /// First line of the latest error, if it is stored and differs from `error`.
    pub last_error: Option<String>,
    pub count: u64,
    pub dead: u64,
    pub retrying: u64,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    /// The task that failed last. It may already be removed.
    pub last_task: TaskId,
}

/// The dead and retrying tasks of each group, as far as they are counted.
#[derive(Default)]
pub struct FailureCounts {
    /// The searches that are left, each with the last task that it has visited. They take turns.
    searches: VecDeque<(TaskFilter, &'static [StateName], Option<TaskId>)>,
    groups: BTreeMap<FailureId, Tally>,
}

struct Tally {
    dead: u64,
    retrying: u64,
    /// The row that shows these tasks if the table has neither their group nor its sum.
    sum: FailureRow,
}

impl FailureCounts {
    pub fn is_complete(&self) -> bool {
        self.searches.is_empty()
    }
}

impl Machine {
    /// Prepares the count for the queues for which `is_included` returns true.
    pub fn failures_to_count(
        &self,
        task_type: Option<&str>,
        is_included: impl Fn(&QueueName) -> bool,
    ) -> FailureCounts {
        use StateName::{Dead, Leased, Ready, Retrying, Scheduled};
        let included = self.queues.active().filter(|(_, queue)| is_included(&queue.name));
        let with_letters: BTreeSet<&str> =
            included.filter_map(|(_, queue)| queue.settings.dead_letter_queue.as_deref()).collect();
        let mut counts = FailureCounts::default();
        for (_, queue) in self.queues.active() {
            let states: &[StateName] = match queue.counts() {
                _ if with_letters.contains(queue.name.as_str()) => {
                    &[Dead, Retrying, Scheduled, Ready, Leased]
                }
                tasks if tasks.dead + tasks.retrying > 0 && is_included(&queue.name) => {
                    &[Dead, Retrying]
                }
                _ => continue,
            };
            let (queue, task_type) = (Some(queue.name.as_str().into()), task_type.map(Into::into));
            let filter = TaskFilter { queue, task_type, ..TaskFilter::default() };
            counts.searches.push_back((filter, states, None));
        }
        counts
    }

    /// Counts a bounded number of further tasks, newest first. Returns their number.
    pub fn count_failures(&self, counts: &mut FailureCounts) -> usize {
        let Some((filter, states, after)) = counts.searches.pop_front() else { return 0 };
        let (direction, max) = (Direction::Descending, SWEPT_TASKS_PER_ENTRY_MAX);
        let search = Search { filter: &filter, states, after, direction, max, needs_error: false };
        let Found { ids, next, .. } = self.search(&search, |_, _| true).unwrap_or_default();
        for (id, task) in ids.iter().filter_map(|id| Some((*id, self.tasks.get(*id)?))) {
            let is_retrying = task.state().name() == StateName::Retrying;
            if let Some(group) = self.group_of(task).filter(|_| self.is_failing(task)) {
                let new = || Tally { dead: 0, retrying: 0, sum: self.sum_with(id, task) };
                let tally = counts.groups.entry(group).or_insert_with(new);
                *if is_retrying { &mut tally.retrying } else { &mut tally.dead } += 1;
            }
        }
        counts.searches.extend(next.map(|_| (filter, states, next)));
        ids.len()
    }

    fn sum_with(&self, id: TaskId, task: &Task) -> FailureRow {
        // No queue has the number 0.
        let (queue, _, task_type) = self.sum_of(task).unwrap_or_default();
        let at_ms = task.in_state_since().as_millis();
        FailureRow {
            first_at_ms: at_ms,
            last_at_ms: at_ms,
            last_task: id.get(),
            last_error: error_line(task.last_error().unwrap_or_default(), true).into(),
            ..FailureRow::sum(queue, task_type)
        }
    }

    /// Returns up to `limit` groups of failures of the queues for which `is_included` returns true. Those
    /// with the most dead and retrying tasks come first, and then the latest.
    pub fn failures(
        &self,
        task_type: Option<&str>,
        limit: usize,
        is_included: impl Fn(&QueueName) -> bool,
        counts: FailureCounts,
    ) -> Vec<FailureView> {
        let mut rows = BTreeMap::new();
        for (number, queue) in self.queues.active().filter(|(_, it)| is_included(&it.name)) {
            for row in self.failures.of_queue(number) {
                rows.insert(row.id(queue.name.as_str()), (&queue.name, Cow::Borrowed(row), 0, 0));
            }
        }
        for (id, Tally { dead, retrying, sum }) in counts.groups {
            let row = if self.failures.find(id).is_some() {
                rows.get_mut(&id)
            } else {
                // The group was replaced during the count, or its tasks have failed elsewhere.
                let queue = self.queues.get(sum.queue).filter(|it| is_included(&it.name));
                queue.map(|queue| {
                    let id = sum_id(queue.name.as_str(), &sum.task_type);
                    rows.entry(id).or_insert((&queue.name, Cow::Owned(sum), 0, 0))
                })
            };
            if let Some((_, _, all_dead, all_retrying)) = row {
                (*all_dead, *all_retrying) = (*all_dead + dead, *all_retrying + retrying);
            }
        }
        let mut rows = Vec::from_iter(rows);
        rows.retain(|(_, (_, row, ..))| task_type.is_none_or(|only| row.task_type == only));
        rows.sort_unstable_by_key(|(_, (_, row, dead, retrying))| {
            (Reverse(dead + retrying), Reverse(row.last_at_ms), row.queue, row.slot)
        });
        let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let views = rows.into_iter().map(|(id, (queue, row, dead, retrying))| FailureView {
            id,
            queue: queue.clone(),
            task_type: text(&row.task_type),
            error: row.error.clone(),
            is_sum: row.is_sum(),
            last_error: text(&row.last_error),
            count: row.count,
            dead,
            retrying,
            first_at: Timestamp::from_millis(row.first_at_ms),
            last_at: Timestamp::from_millis(row.last_at_ms),
            last_task: TaskId::new(row.last_task),
        });
        views.take(limit).collect()
    }
}
