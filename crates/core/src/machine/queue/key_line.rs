use std::collections::BTreeSet;

use ferry_types::TaskId;

use crate::machine::collections::IdSet;

/// The ready tasks of a key, by id and by place. The two differ only for tasks that have yielded.
#[derive(Debug, Default, PartialEq)]
pub(crate) enum KeyLine {
    #[default]
    Empty,
    /// A task that has not yielded. Many keys have no more, so this allocates nothing.
    One(TaskId),
    /// All other cases.
    Many(Box<Line>),
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Line {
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
        match self {
            Self::Empty => None,
            Self::One(id) => Some(*id),
            Self::Many(line) => line.first(),
        }
    }

    pub(super) fn first_by_place(&self) -> Option<TaskId> {
        if let Self::Many(line) = self { line.first_by_place() } else { self.first() }
    }

    /// Returns the task that follows another one, unless any task has yielded.
    pub(super) fn next_in_order(&self, last: TaskId) -> Option<TaskId> {
        if let Self::Many(line) = self {
            line.next_in_order(last)
        } else {
            self.first().filter(|id| *id > last)
        }
    }

    pub(super) fn insert(&mut self, id: TaskId, place: Option<TaskId>) {
        match self {
            Self::Many(line) => line.insert(id, place),
            Self::Empty if place.is_none() => *self = Self::One(id),
            Self::Empty | Self::One(_) => {
                let mut line = Line::default();
                self.first().into_iter().for_each(|first| line.insert(first, None));
                line.insert(id, place);
                *self = Self::Many(Box::new(line));
            }
        }
    }

    pub(super) fn remove(&mut self, id: TaskId, place: Option<TaskId>) {
        let only = if let Self::Many(line) = self {
            line.remove(id, place);
            if line.yielded.is_some()
                || line.in_order.block_count() > 1
                || line.in_order.after(None).nth(1).is_some()
            {
                return;
            }
            line.first()
        } else {
            self.first().filter(|first| *first != id)
        };
        *self = only.map_or(Self::Empty, Self::One);
    }
}

impl Line {
    fn first(&self) -> Option<TaskId> {
        let Some(yielded) = &self.yielded else { return self.in_order.first() };
        self.in_order.first().into_iter().chain(yielded.ids.first().copied()).min()
    }

    fn first_by_place(&self) -> Option<TaskId> {
        let Some(yielded) = &self.yielded else { return self.in_order.first() };
        let in_order = self.in_order.first().map(|id| (id, id));
        in_order.into_iter().chain(yielded.by_place.first().copied()).min().map(|(_, id)| id)
    }

    fn next_in_order(&self, last: TaskId) -> Option<TaskId> {
        self.in_order.after(Some(last)).next().filter(|_| self.yielded.is_none())
    }

    fn insert(&mut self, id: TaskId, place: Option<TaskId>) {
        let Some(place) = place else { return self.in_order.insert(id) };
        let yielded = self.yielded.get_or_insert_default();
        yielded.ids.insert(id);
        yielded.by_place.insert((place, id));
    }

    fn remove(&mut self, id: TaskId, place: Option<TaskId>) {
        let Some(place) = place else { return self.in_order.remove(id) };
        self.yielded.take_if(|yielded| {
            yielded.ids.remove(&id);
            yielded.by_place.remove(&(place, id));
            yielded.ids.is_empty()
        });
    }
}
