//! Finds the tasks that match a filter.
//!
//! A search visits blocks of 64 consecutive ids. For each block, it intersects bitmaps: the tasks in
//! the wanted states, those of the queue, and those with the wanted type, key and labels. It examines
//! only the remaining tasks, so it takes little longer if there are millions of others.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::limits::SEARCH_STEPS_MAX;
use ferry_types::{FailureId, QueueName, TaskId};

use super::collections::{Bitmap64, IdSet};
use super::tables::Attribute;
use super::task::Task;
use crate::Rejection;
use crate::command::TaskFilter;
use crate::machine::Machine;
use crate::rejection::QueueNotFound;
use crate::state::StateName;
use crate::view::{Direction, WorkerLeases};

/// Steps for finding the group of a task's error, which can have thousands of lines.
const FAILURE_STEPS: usize = 10;

/// Tasks to look for.
pub(crate) struct Search<'a> {
    pub(crate) filter: &'a TaskFilter,
    /// States of the tasks. The filter can select one of them.
    pub(crate) states: &'a [StateName],
    /// The last task that an earlier search has visited.
    pub(crate) after: Option<TaskId>,
    pub(crate) direction: Direction,
    /// Maximum number of tasks to return.
    pub(crate) max: usize,
    /// True to visit only tasks that have an error. Commands visit all, because the number of visited
    /// tasks decides where their steps end.
    pub(crate) needs_error: bool,
}

#[derive(Default)]
pub(crate) struct Found {
    pub(crate) ids: Vec<TaskId>,
    /// The last visited task if there may be more matches; `None` otherwise.
    pub(crate) next: Option<TaskId>,
    /// Number of visited tasks and blocks, multiplied by the number of conditions.
    pub(crate) examined: u64,
}

impl Machine {
    /// Returns the matching tasks that `is_wanted` accepts, in the order of their ids. Visits a
    /// bounded number of blocks and tasks, so there may be more matches.
    ///
    /// # Errors
    /// `QueueNotFound` if the filter names a queue that does not exist.
    pub(crate) fn search(
        &self,
        search: &Search<'_>,
        is_wanted: impl Fn(TaskId, &Task) -> bool,
    ) -> Result<Found, Rejection> {
        let Search { filter, states, after, direction, max, needs_error } = *search;
        let owner = filter.unique.as_deref().map(|key| self.owner_of(filter.queue.as_deref(), key));
        let mut sets = Vec::from_iter(&owner);
        if let Some(name) = &filter.queue {
            sets.push(self.tasks_of(name)?);
        }
        for attribute in attributes(filter) {
            let Some(set) = self.tasks.attributes().get(attribute) else {
                return Ok(Found::default());
            };
            sets.push(set);
        }
        let is_selected = |state: &&StateName| {
            filter.state.is_none_or(|id| id == **state as i32)
                && (filter.waits_for.is_none() || **state == StateName::Scheduled)
        };
        // Children are younger than their parent.
        let parent = filter.parent.map(TaskId::new);
        let after = if direction == Direction::Ascending { after.max(parent) } else { after };
        let states: Vec<StateName> = states.iter().filter(is_selected).copied().collect();

        let mut found = Found::default();
        let (mut steps, conditions) = (0, 1 + sets.len() as u64);
        for number in self.blocks(&sets, after.map(Bitmap64::number), direction) {
            if parent.is_some_and(|parent| number < Bitmap64::number(parent)) {
                break;
            }
            let mut all = self.tasks.table().block(number, &states);
            if needs_error {
                all = all.and(self.tasks.table().with_errors(number));
            }
            let ids = sets.iter().fold(all, |ids, set| ids.and(set.block(number)));
            for id in ids.ordered(number, direction) {
                if after.is_some_and(|after| !direction.is_after(id, after)) {
                    continue;
                }
                if found.ids.len() == max || steps >= SEARCH_STEPS_MAX {
                    return Ok(found);
                }
                steps += 1;
                found.examined += conditions;
                let task = self.known_task(id);
                let mut task =
                    task.filter(|task| matches(self, filter, task) && is_wanted(id, task));
                if let (Some(wanted), Some(candidate)) = (filter.failure, task) {
                    let cost = candidate.last_error().map_or(0, |_| FAILURE_STEPS);
                    steps += cost;
                    found.examined += cost as u64;
                    task.take_if(|task| !self.is_in_group(task, FailureId::new(wanted)));
                }
                found.ids.extend(task.map(|_| id));
                found.next = Some(id);
            }
            steps += 1;
            found.examined += conditions;
            found.next = Some(Bitmap64::end(number, direction));
            if steps >= SEARCH_STEPS_MAX {
                return Ok(found);
            }
        }
        found.next = None;
        Ok(found)
    }

    /// Finds the tasks for a step of a purge or redrive without [`Feature::Search`]. A step ends at
    /// other tasks than with a search, and the next entry of the log continues there.
    ///
    /// [`Feature::Search`]: crate::Feature::Search
    pub(crate) fn scan(&self, search: &Search<'_>, before: u64) -> Result<Found, Rejection> {
        let Search { filter, states, after, max, .. } = *search;
        let is_redrive = states == [StateName::Dead];
        let ids = self.tasks_of(filter.queue.as_deref().unwrap_or_default())?.after(after);
        let tasks = ids.take_while(|id| id.get() < before);
        let tasks = tasks.filter_map(|id| Some((id, self.tasks.get(id)?)));
        let tasks = tasks.filter(|(_, task)| !is_redrive || task.state().name() == StateName::Dead);
        let (mut found, mut waits) = (Found { next: after, ..Found::default() }, 0);
        for (steps, (id, task)) in tasks.enumerate() {
            if steps == SEARCH_STEPS_MAX || found.ids.len().max(waits) >= max {
                return Ok(found);
            }
            let has_state = filter.state.is_none_or(|state| state == task.state().name() as i32);
            if has_state && !task.has_lease() && matches(self, filter, task) {
                found.ids.push(id);
                waits += task.workflow_waits().map_or(0, BTreeSet::len);
            }
            found.next = Some(id);
        }
        Ok(Found { next: None, ..found })
    }

    /// Returns the tasks that own a unique key, in one queue or in all.
    fn owner_of(&self, queue: Option<&str>, key: &str) -> IdSet {
        let named = queue.and_then(|name| self.queues.get(self.queues.number(name)?));
        let all = queue.is_none().then(|| self.queues.active().map(|(_, queue)| queue));
        let owns = |task: &Task| task.unique_until().is_none_or(|until| until > self.now());
        let mut owners = IdSet::default();
        for queue in named.into_iter().chain(all.into_iter().flatten()) {
            if let Some(id) = queue.last_with_unique_key(key, self.tasks.table())
                && self.tasks.get(id).is_some_and(owns)
            {
                owners.insert(id);
            }
        }
        owners
    }

    fn tasks_of(&self, queue: &str) -> Result<&IdSet, Rejection> {
        let found = self.queues.number(queue).and_then(|number| self.queues.get(number));
        let not_found = || Rejection::QueueNotFound(QueueNotFound { queue: queue.into() });
        Ok(found.ok_or_else(not_found)?.tasks())
    }

    /// Adds the leases of workers that are not registered to `leases`, if their queues are visible.
    /// Examines a bounded number of tasks, and returns the value of `after` for the next call.
    pub fn add_unregistered_leases(
        &self,
        after: Option<TaskId>,
        is_visible: impl Fn(&QueueName) -> bool,
        leases: &mut BTreeMap<String, WorkerLeases>,
    ) -> Option<TaskId> {
        let filter = TaskFilter::default();
        let (states, direction) = (&[StateName::Leased], Direction::Ascending);
        let search = Search {
            filter: &filter,
            states,
            after,
            direction,
            max: SEARCH_STEPS_MAX,
            needs_error: false,
        };
        let is_wanted = |_, task: &Task| {
            let is_visible =
                self.queues.get(task.queue).is_some_and(|queue| is_visible(&queue.name));
            is_visible && self.queues.workers.session_of(task).is_none()
        };
        let found = self.search(&search, is_wanted).unwrap_or_default();
        for task in found.ids.iter().filter_map(|id| self.tasks.get(*id)) {
            let worker = task.lease().and_then(|lease| lease.worker.as_deref());
            let (Some(worker), since) = (worker, task.in_state_since()) else { continue };
            let held = leases.entry(worker.into()).or_default();
            held.since = if held.leases == 0 { since } else { held.since.min(since) };
            held.leases += 1;
        }
        found.next
    }

    /// Returns the numbers of the blocks that can contain ids of all sets.
    fn blocks<'a>(
        &'a self,
        sets: &[&'a IdSet],
        start: Option<u64>,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = u64> + 'a> {
        match sets.iter().min_by_key(|set| set.block_count()) {
            Some(smallest) => Box::new(smallest.block_numbers(start, direction)),
            None => Box::new(self.tasks.table().block_numbers(start, direction)),
        }
    }
}

fn attributes(filter: &TaskFilter) -> impl Iterator<Item = Attribute<'_>> {
    let task_type = filter.task_type.as_deref().map(Attribute::Type);
    let key = filter.key.as_deref().map(Attribute::Key);
    let labels = filter.labels.iter().map(|(name, value)| Attribute::Label(name, value));
    task_type.into_iter().chain(key).chain(labels)
}

/// Checks all fields except the queue, the state and the group of failures. A spilled error always matches.
fn matches(machine: &Machine, filter: &TaskFilter, task: &Task) -> bool {
    let lease = task.lease().filter(|_| task.has_lease());
    let worker = lease.and_then(|lease| lease.worker.as_deref());
    // Both lists are sorted, so one pass is enough.
    let mut labels = task.labels();
    let error = || task.last_error().unwrap_or("");
    let since = || machine.aged(task.in_state_since()).as_millis();
    filter.worker.as_deref().is_none_or(|wanted| worker == Some(wanted))
        && filter.task_type.as_deref().is_none_or(|wanted| task.task_type() == Some(wanted))
        && filter.parent.is_none_or(|id| task.durable().is_some_and(|it| it.parent == id))
        && filter.waits_for.is_none_or(|_| task.awaits(filter.waits_for()))
        && filter.key.as_deref().is_none_or(|wanted| task.key() == Some(wanted))
        && filter
            .labels
            .iter()
            .all(|(name, value)| labels.any(|own| own == (name.as_str(), value.as_str())))
        && filter
            .error
            .as_deref()
            .is_none_or(|text| task.spilled_error().is_some() || error().contains(text))
        && filter.since_at_most_ms.is_none_or(|most| since() <= most)
        && filter.since_at_least_ms.is_none_or(|least| since() >= least)
}
