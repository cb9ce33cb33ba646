use std::collections::{BTreeMap, BTreeSet};

use super::key_group::KeyGroup;
use super::rank::{Rank, RankBy, RankSet};
use crate::command::Requirements;
use crate::machine::collections::FixedHash;
use crate::machine::collections::IdSet;

/// Index of the ready tasks that are not plain.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ReadyIndex {
    /// All of these tasks, including the ones that a key, lock or limit blocks.
    pub(crate) ready: IdSet,
    pub(crate) key_groups: BTreeMap<Box<str>, Box<KeyGroup>>,
    /// Candidates of each class, in order. They do not include tasks that wait for a lock. No set
    /// is empty.
    classes: BTreeMap<ClassKey, RankSet>,
    /// First candidate of each class without requirements, ranked by priority.
    heads_by_priority: BTreeSet<Rank>,
    /// First candidate of each class without requirements, ranked by turn.
    heads_by_turn: BTreeSet<Rank>,
    /// First candidate of each class with requirements, ranked by priority.
    restricted_by_priority: BTreeSet<Rank>,
    /// First candidate of each class with requirements, ranked by turn.
    restricted_by_turn: BTreeSet<Rank>,
    leased_of_type: BTreeMap<Box<str>, u64>,
}

impl ReadyIndex {
    /// Returns the first candidate of each class without requirements.
    pub(crate) const fn heads(&self, rank_by: RankBy) -> &BTreeSet<Rank> {
        match rank_by {
            RankBy::Priority => &self.heads_by_priority,
            RankBy::Turn => &self.heads_by_turn,
        }
    }

    /// Returns the first candidate of each class with requirements.
    pub(crate) const fn restricted_heads(&self, rank_by: RankBy) -> &BTreeSet<Rank> {
        match rank_by {
            RankBy::Priority => &self.restricted_by_priority,
            RankBy::Turn => &self.restricted_by_turn,
        }
    }

    /// Returns the candidates of a class, in order.
    pub(crate) fn class(&self, key: &ClassKey) -> impl Iterator<Item = Rank> + use<'_> {
        self.classes.get(key).into_iter().flat_map(RankSet::iter)
    }

    /// Returns true if a task is a candidate.
    pub(crate) fn contains(&self, key: &ClassKey, rank: Rank) -> bool {
        self.classes.get(key).is_some_and(|ranks| ranks.contains(rank))
    }

    /// Changes a key group. Creates the group if necessary.
    pub(crate) fn change_group<T>(
        &mut self,
        key: &str,
        change: impl FnOnce(&mut KeyGroup) -> T,
    ) -> T {
        if let Some(group) = self.key_groups.get_mut(key) {
            return change(group);
        }
        let mut group = KeyGroup::default();
        let changed = change(&mut group);
        self.key_groups.insert(key.into(), Box::new(group));
        changed
    }

    /// Adds a candidate.
    pub(crate) fn insert(&mut self, key: &ClassKey, rank: Rank) {
        let Some(ranks) = self.classes.get_mut(key) else {
            self.classes.entry(key.clone()).or_default().insert(rank);
            return self.replace_head(key, None, Some(rank));
        };
        let before = ranks.first();
        ranks.insert(rank);
        let after = ranks.first();
        self.replace_head(key, before, after);
    }

    /// Removes a candidate.
    pub(crate) fn remove(&mut self, key: &ClassKey, rank: Rank) {
        let Some(ranks) = self.classes.get_mut(key) else { return };
        let before = ranks.first();
        ranks.remove(rank);
        let after = ranks.first();
        if after.is_none() {
            self.classes.remove(key);
        }
        self.replace_head(key, before, after);
    }

    /// Counts a new lease on a task of this type.
    pub(crate) fn count_leased(&mut self, task_type: &str) {
        match self.leased_of_type.get_mut(task_type) {
            Some(count) => *count += 1,
            None => drop(self.leased_of_type.insert(task_type.into(), 1)),
        }
    }

    /// Reverts [`count_leased`](Self::count_leased).
    pub(crate) fn uncount_leased(&mut self, task_type: &str) {
        if let Some(count) = self.leased_of_type.get_mut(task_type) {
            *count -= 1;
            if *count == 0 {
                self.leased_of_type.remove(task_type);
            }
        }
    }

    pub(crate) fn leased_of_type(&self, task_type: &str) -> u64 {
        self.leased_of_type.get(task_type).copied().unwrap_or(0)
    }

    fn replace_head(&mut self, key: &ClassKey, before: Option<Rank>, after: Option<Rank>) {
        if before == after {
            return;
        }
        let heads = match key.group() {
            (RankBy::Priority, false) => &mut self.heads_by_priority,
            (RankBy::Turn, false) => &mut self.heads_by_turn,
            (RankBy::Priority, true) => &mut self.restricted_by_priority,
            (RankBy::Turn, true) => &mut self.restricted_by_turn,
        };
        before.map(|rank| heads.remove(&rank));
        heads.extend(after);
    }
}

/// Identifies tasks that are subject to the same limits and have the same requirements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskClass {
    pub(crate) task_type: Option<Box<str>>,
    /// Only set if a limit names the key.
    pub(crate) limited_key: Option<Box<str>>,
    /// A hash, because requirements can be too long to compare them often.
    pub(crate) requirements: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClassKey {
    pub(crate) rank_by: RankBy,
    pub(crate) class: TaskClass,
}

impl ClassKey {
    /// Returns how the class is ranked, and whether it has requirements.
    pub(super) const fn group(&self) -> (RankBy, bool) {
        (self.rank_by, self.class.requirements.is_some())
    }

    /// Adds the class to a hash.
    pub(super) fn hash(&self, hash: FixedHash) -> FixedHash {
        let TaskClass { task_type, limited_key, requirements } = &self.class;
        let optional = |hash: FixedHash, text: &Option<Box<str>>| match text {
            Some(text) => hash.number(1).text(text),
            None => hash.number(0),
        };
        let hash = hash.number(u64::from(self.rank_by == RankBy::Turn));
        optional(optional(hash, task_type), limited_key).number(requirements.unwrap_or(0))
    }
}

pub(super) fn hash_of(requirements: &Requirements) -> u64 {
    let Requirements { resources, selector } = requirements;
    let hash = FixedHash::default().number(resources.len() as u64);
    let hash = resources.iter().fold(hash, |hash, (name, amount)| hash.text(name).number(*amount));
    selector.iter().fold(hash, |hash, (name, value)| hash.text(name).text(value)).finish()
}
