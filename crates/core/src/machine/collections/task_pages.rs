use std::ops::{Deref, DerefMut};

use ferry_types::TaskId;

use super::bitmap64::Bitmap64;
use super::page_map::PageMap;
use crate::machine::task::Task;
use crate::state::StateName;
use crate::view::Direction;

/// Pages with at most this capacity are not shrunk.
const CAPACITY_MIN: usize = 8;

/// All tasks by id, in pages of up to 64. This needs about half the memory of a `BTreeMap` with one
/// entry per task. Each page knows the states of its tasks, so that searches can skip most tasks.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct TaskPages {
    /// Pages by block number. Empty pages are removed.
    pages: PageMap<Page>,
}

#[derive(Debug, Default, PartialEq)]
struct Page {
    ids: Bitmap64,
    states: States,
    with_errors: Bitmap64,
    /// In the order of `ids`.
    tasks: Vec<Task>,
}

impl TaskPages {
    pub(crate) fn get(&self, id: TaskId) -> Option<&Task> {
        let page = self.pages.get(Bitmap64::number(id))?;
        page.ids.contains(id).then(|| &page.tasks[page.ids.rank(id)])
    }

    pub(crate) fn get_mut(&mut self, id: TaskId) -> Option<TaskMut<'_>> {
        let page = self.pages.get_mut(Bitmap64::number(id))?;
        let position = page.ids.rank(id);
        page.ids.contains(id).then(|| TaskMut { page, id, position })
    }

    /// Returns the ids of a block whose tasks are in one of these states.
    pub(crate) fn block(&self, number: u64, states: &[StateName]) -> Bitmap64 {
        self.pages.get(number).map_or_else(Bitmap64::default, |page| page.states.find(states))
    }

    /// Returns the ids of a block whose tasks have a last error.
    pub(crate) fn with_errors(&self, number: u64) -> Bitmap64 {
        self.pages.get(number).map_or_else(Bitmap64::default, |page| page.with_errors)
    }

    /// Returns the numbers of the blocks that contain tasks, from `start` on.
    pub(crate) fn block_numbers(
        &self,
        start: Option<u64>,
        direction: Direction,
    ) -> impl Iterator<Item = u64> {
        self.pages.keys(start, direction)
    }

    /// Returns the tasks with ids above `after` in order, or all tasks if it is `None`.
    pub(crate) fn after(&self, after: Option<TaskId>) -> impl Iterator<Item = (TaskId, &Task)> {
        let pages = self.pages.from(after.map_or(0, Bitmap64::number));
        let tasks = pages.flat_map(|(number, page)| page.ids.ids(number).zip(&page.tasks));
        tasks.skip_while(move |(id, _)| Some(*id) <= after)
    }

    /// Returns all tasks in order, and frees each page after its last one.
    pub(crate) fn into_tasks(self) -> impl Iterator<Item = (TaskId, Task)> {
        self.pages.into_entries().flat_map(|(number, page)| page.ids.ids(number).zip(page.tasks))
    }

    /// Adds a task. Returns false and changes nothing if the id is taken.
    pub(crate) fn insert(&mut self, id: TaskId, task: Task) -> bool {
        let page = self.pages.get_or_default(Bitmap64::number(id));
        let is_new = page.ids.insert(id);
        if is_new {
            page.states.set(id, task.state().name());
            page.with_errors.set(id, task.has_error());
            page.tasks.insert(page.ids.rank(id), task);
        }
        is_new
    }

    pub(crate) fn remove(&mut self, id: TaskId) -> Option<Task> {
        let number = Bitmap64::number(id);
        let page = self.pages.get_mut(number)?;
        if !page.ids.remove(id) {
            return None;
        }
        page.states.set(id, StateName::Unknown);
        page.with_errors.set(id, false);
        let task = page.tasks.remove(page.ids.rank(id));
        if page.ids.is_empty() {
            self.pages.remove(number);
        } else if page.tasks.capacity() > CAPACITY_MIN.max(2 * page.tasks.len()) {
            page.tasks.shrink_to_fit();
        }
        Some(task)
    }
}

/// A task that can be changed. Its page records the new state when this is dropped.
pub(crate) struct TaskMut<'a> {
    page: &'a mut Page,
    id: TaskId,
    position: usize,
}

impl Deref for TaskMut<'_> {
    type Target = Task;

    fn deref(&self) -> &Task {
        &self.page.tasks[self.position]
    }
}

impl DerefMut for TaskMut<'_> {
    fn deref_mut(&mut self) -> &mut Task {
        &mut self.page.tasks[self.position]
    }
}

impl Drop for TaskMut<'_> {
    fn drop(&mut self) {
        let (state, has_error) = (self.state().name(), self.has_error());
        self.page.states.set(self.id, state);
        self.page.with_errors.set(self.id, has_error);
    }
}

/// The states of the tasks in a page. Each bitmap contains one bit of the states' numbers, so four
/// are enough for all states.
#[derive(Debug, Default, PartialEq)]
struct States([Bitmap64; 4]);

impl States {
    /// Sets the state of a task, or `Unknown` if there is no task.
    fn set(&mut self, id: TaskId, state: StateName) {
        for (bit, bitmap) in self.0.iter_mut().enumerate() {
            bitmap.set(id, state as u32 >> bit & 1 == 1);
        }
    }

    /// Returns the ids of the tasks that are in one of these states.
    fn find(&self, states: &[StateName]) -> Bitmap64 {
        let mut found = Bitmap64::default();
        for state in states {
            let bitmaps = self.0.iter().enumerate();
            found = found.or(bitmaps.fold(Bitmap64::ALL, |found, (bit, bitmap)| {
                found.and(if *state as u32 >> bit & 1 == 1 { *bitmap } else { bitmap.not() })
            }));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ferry_types::{LogIndex, Timestamp};

    use super::*;
    use crate::command::NewTask;
    use crate::machine::task::TaskState;

    /// Creates a task whose log index equals its id, so that the test can recognize it.
    fn task(id: TaskId) -> Task {
        let index = LogIndex::new(id.get());
        Task::new(1, NewTask::default(), BTreeSet::new(), Timestamp::default(), index)
    }

    #[test]
    fn task_pages_behave_like_a_btree_map() {
        let (mut pages, mut model) = (TaskPages::default(), BTreeSet::new());
        for number in (0..300).map(|number| number * 149 % 300) {
            let id = TaskId::new(number);
            assert!(pages.insert(id, task(id)) && !pages.insert(id, task(TaskId::new(999))));
            model.insert(id);
            let gone = TaskId::new(number / 2);
            assert_eq!(pages.remove(gone), model.remove(&gone).then(|| task(gone)));
            assert_eq!(pages.remove(gone), None);
        }
        for id in (0..400).map(TaskId::new) {
            let expected = model.contains(&id).then(|| task(id));
            assert_eq!(pages.get(id), expected.as_ref(), "{id}");
            assert_eq!(pages.get_mut(id).as_deref(), expected.as_ref(), "{id}");
            let after = pages.after(Some(id)).map(|(id, task)| (id, task.index.get()));
            assert!(after.eq(model.range(id..).filter(|x| **x > id).map(|id| (*id, id.get()))));
        }
        for id in model.iter().copied().filter(|id| id.get() % 3 == 0) {
            pages.get_mut(id).expect("the task exists").set_state(TaskState::Retrying);
        }
        for id in model.iter().copied() {
            let number = Bitmap64::number(id);
            let is_retrying = pages.block(number, &[StateName::Retrying]).contains(id);
            assert_eq!(is_retrying, id.get() % 3 == 0, "{id}");
            let others = [StateName::Ready, StateName::Dead];
            assert_eq!(pages.block(number, &others).contains(id), !is_retrying, "{id}");
        }
        for id in model {
            assert!(pages.remove(id).is_some());
        }
        assert_eq!(pages, TaskPages::default());
    }
}
