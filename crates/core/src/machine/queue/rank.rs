//! The order of the tasks that compete for a lease.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ferry_types::{Priority, TaskId};

use crate::machine::collections::Bitmap64;
use crate::machine::task::Task;

/// Position of a task among the candidates; the lowest is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Turn of the task's key, or the number of priorities above the task's own.
    order: u64,
    /// The id, unless the task has yielded.
    place: TaskId,
    pub(crate) id: TaskId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RankBy {
    Priority,
    Turn,
}

impl Rank {
    pub(crate) const LOWEST: Self = Self::below_highest(0, TaskId::new(0));

    pub(crate) fn by_priority(task: &Task, id: TaskId) -> Self {
        let order = Priority::COUNT as u64 - 1 - u64::from(task.priority.get());
        Self { order, place: task.place().unwrap_or(id), id }
    }

    pub(crate) const fn below_highest(below: u64, id: TaskId) -> Self {
        Self { order: below, place: id, id }
    }

    pub(crate) const fn by_turn(turn: u64, id: TaskId) -> Self {
        Self { order: turn, place: id, id }
    }

    /// Returns the key of its bitmap in a [`RankSet`], unless the task has yielded.
    fn block(self) -> Option<(u64, u64)> {
        (self.place == self.id).then(|| (self.order, Bitmap64::number(self.id)))
    }

    pub(crate) const fn turn(self) -> u64 {
        self.order
    }
}

/// An ordered set of ranks. Tasks with the same priority and close ids need about a byte each.
#[derive(Debug, Default, PartialEq)]
pub(super) struct RankSet {
    /// No bitmap is empty.
    blocks: BTreeMap<(u64, u64), Bitmap64>,
    yielded: BTreeSet<Rank>,
}

impl RankSet {
    pub(super) fn first(&self) -> Option<Rank> {
        let first = self.blocks.first_key_value().and_then(|block| ranks(block).next());
        first.into_iter().chain(self.yielded.first().copied()).min()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Rank> {
        let mut in_place = self.blocks.iter().flat_map(ranks).peekable();
        let mut yielded = self.yielded.iter().copied().peekable();
        std::iter::from_fn(move || {
            let is_first = |rank: &Rank| in_place.peek().is_none_or(|other| rank < other);
            yielded.next_if(is_first).or_else(|| in_place.next())
        })
    }

    pub(super) fn contains(&self, rank: Rank) -> bool {
        let Some(block) = rank.block() else { return self.yielded.contains(&rank) };
        self.blocks.get(&block).is_some_and(|ids| ids.contains(rank.id))
    }

    pub(super) fn insert(&mut self, rank: Rank) {
        match rank.block() {
            Some(block) => self.blocks.entry(block).or_default().insert(rank.id),
            None => self.yielded.insert(rank),
        };
    }

    pub(super) fn remove(&mut self, rank: Rank) {
        self.yielded.remove(&rank);
        if let Some(Entry::Occupied(mut ids)) = rank.block().map(|block| self.blocks.entry(block)) {
            ids.get_mut().remove(rank.id);
            if ids.get().is_empty() {
                ids.remove();
            }
        }
    }
}

fn ranks((&(order, number), ids): (&(u64, u64), &Bitmap64)) -> impl Iterator<Item = Rank> + use<> {
    ids.ids(number).map(move |id| Rank { order, place: id, id })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rank_set_behaves_like_a_btree_set() {
        let (mut set, mut model) = (RankSet::default(), BTreeSet::new());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..5_000 {
            let id = random.u64(0..12) * 20;
            let [id, place] = [id, id + random.u64(0..2) * 30].map(TaskId::new);
            let rank = Rank { order: random.u64(0..3), place, id };
            assert_eq!(set.contains(rank), model.contains(&rank));
            if random.bool() {
                set.insert(rank);
                model.insert(rank);
            } else {
                set.remove(rank);
                model.remove(&rank);
            }
            assert!(set.iter().eq(model.iter().copied()) && set.first() == model.first().copied());
        }
    }
}
