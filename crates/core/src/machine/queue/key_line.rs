use std::collections::BTreeSet;

use ferry_types::TaskId;

use crate::machine::collections::IdSet;

/// The ready tasks of a key, by id and by place. The two differ only for tasks that have yielded.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct KeyLine {
    in_order: IdSet,
    /// Never empty.
    yielded: Option<Box<Yielded>>,
}

#[derive(Debug, Default, PartialEq)]
struct Yielded {
    ids: BTreeSet<TaskId>,
    by_place: BTreeSet<(TaskId, TaskId)>,
}

impl KeyLine {
    /// Returns the task with the lowest id.
    pub(crate) fn first(&self) -> Option<TaskId> {
        let Some(yielded) = &self.yielded else { return self.in_order.first() };
        self.in_order.first().into_iter().chain(yielded.ids.first().copied()).min()
    }

    pub(super) fn first_by_place(&self) -> Option<TaskId> {
        let Some(yielded) = &self.yielded else { return self.in_order.first() };
        let in_order = self.in_order.first().map(|id| (id, id));
        in_order.into_iter().chain(yielded.by_place.first().copied()).min().map(|(_, id)| id)
    }

    /// Returns the task that follows another one, unless any task has yielded.
    pub(super) fn next_in_order(&self, last: TaskId) -> Option<TaskId> {
        self.in_order.after(Some(last)).next().filter(|_| self.yielded.is_none())
    }

    pub(super) fn insert(&mut self, id: TaskId, place: Option<TaskId>) {
        let Some(place) = place else { return self.in_order.insert(id) };
        let yielded = self.yielded.get_or_insert_default();
        yielded.ids.insert(id);
        yielded.by_place.insert((place, id));
    }

    pub(super) fn remove(&mut self, id: TaskId, place: Option<TaskId>) {
        let Some(place) = place else { return self.in_order.remove(id) };
        self.yielded.take_if(|yielded| {
            yielded.ids.remove(&id);
            yielded.by_place.remove(&(place, id));
            yielded.ids.is_empty()
        });
    }
}
