use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ferry_types::Timestamp;

use super::ready_index::{TaskClass, hash_of};
use super::token_bucket::TokenBucket;
use crate::command::{LimitScope, LimitSettings};
use crate::machine::task::Task;
use crate::row::LimitRow;

/// Result of checking limits: whether a task may be leased now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Allowed,
    /// A rate limit allows the task from this time on.
    NotBefore(Timestamp),
    /// Blocked until another event, such as the end of a lease.
    Blocked,
}

impl Admission {
    pub(crate) fn from_rate(not_before: Option<Timestamp>) -> Self {
        not_before.map_or(Self::Allowed, Self::NotBefore)
    }

    /// Combines the results of two limits that must both allow the task.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Blocked, _) | (_, Self::Blocked) => Self::Blocked,
            (Self::Allowed, admission) | (admission, Self::Allowed) => admission,
            (Self::NotBefore(one), Self::NotBefore(other)) => Self::NotBefore(one.max(other)),
        }
    }

    /// Combines the results for two tasks, of which only one must be allowed.
    pub(crate) fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Allowed, _) | (_, Self::Allowed) => Self::Allowed,
            (Self::Blocked, admission) | (admission, Self::Blocked) => admission,
            (Self::NotBefore(one), Self::NotBefore(other)) => Self::NotBefore(one.min(other)),
        }
    }
}

/// Names of limits by key, type or queue.
type Index = BTreeMap<Box<str>, BTreeSet<Box<str>>>;

/// All named limits, with indexes to find the limits for a task.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Limits {
    all: BTreeMap<Box<str>, Limit>,
    /// Limits whose scope has a key.
    of_key: Index,
    /// Limits whose scope has a type but no key.
    of_type: Index,
    /// Limits whose scope has only a queue.
    of_queue: Index,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Limit {
    pub(crate) settings: LimitSettings,
    pub(crate) bucket: TokenBucket,
    /// Number of leased tasks in the limit's scope.
    pub(crate) leased: u64,
}

impl Limits {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Limit> {
        self.all.get(name)
    }

    /// Returns the limits, sorted by name, starting after `after`.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = (&str, &Limit)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.all.range::<str, _>((start, Bound::Unbounded)).map(|(name, limit)| (&**name, limit))
    }

    /// Adds a limit or replaces the one with this name.
    pub(crate) fn insert(&mut self, name: &str, limit: Limit) {
        self.remove(name);
        if let Some((index, target)) = self.index(&limit.settings.scope) {
            index.entry(target).or_default().insert(name.into());
        }
        self.all.insert(name.into(), limit);
    }

    /// Returns a copy with no leased tasks; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let mut copy = Self::default();
        for (name, Limit { settings, bucket, .. }) in &self.all {
            copy.insert(name, Limit { settings: settings.clone(), bucket: *bucket, leased: 0 });
        }
        copy
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Limit> {
        let limit = self.all.remove(name)?;
        if let Some((index, target)) = self.index(&limit.settings.scope)
            && let Some(names) = index.get_mut(&target)
        {
            names.remove(name);
            if names.is_empty() {
                index.remove(&target);
            }
        }
        Some(limit)
    }

    pub(crate) fn row(&self, name: &str) -> Option<LimitRow> {
        let limit = self.all.get(name)?;
        Some(LimitRow {
            limit: name.into(),
            settings: limit.settings.clone(),
            full_at_ns: limit.bucket.to_row(),
        })
    }

    /// Returns the class of a task: its type, its key if a limit names it, and its requirements.
    pub(crate) fn class(&self, task: &Task) -> TaskClass {
        let limited_key = task.key().filter(|key| self.of_key.contains_key(*key));
        TaskClass {
            task_type: task.task_type().map(Into::into),
            limited_key: limited_key.map(Into::into),
            requirements: task.requirements().map(|requirements| hash_of(requirements)),
        }
    }

    /// Returns the number of limits that are examined when a task is leased or its lease ends.
    pub(crate) fn examined(&self, queue: &str, task: &Task) -> u64 {
        let of_key = task.key().and_then(|key| self.of_key.get(key));
        let of_type = task.task_type().and_then(|task_type| self.of_type.get(task_type));
        let names = of_key.into_iter().chain(of_type).chain(self.of_queue.get(queue));
        names.map(|names| names.len() as u64).sum()
    }

    /// Checks the limits that apply to all tasks of a queue.
    pub(crate) fn queue_admission(&self, queue: &str, now: Timestamp) -> Admission {
        let names = self.of_queue.get(queue).into_iter().flatten();
        let limits = names.filter_map(|name| self.all.get(name));
        limits.map(|limit| limit.admission(now)).fold(Admission::Allowed, Admission::and)
    }

    /// Checks the limits that apply to a task because of its key or type.
    pub(crate) fn class_admission(&self, queue: &str, task: &Task, now: Timestamp) -> Admission {
        let of_key = task.key().and_then(|key| self.of_key.get(key));
        let of_type = task.task_type().and_then(|task_type| self.of_type.get(task_type));
        let names = of_key.into_iter().chain(of_type).flatten();
        let limits = names.filter_map(|name| self.all.get(name));
        let applicable = limits.filter(|limit| limit.settings.scope.matches(queue, task));
        applicable.map(|limit| limit.admission(now)).fold(Admission::Allowed, Admission::and)
    }

    /// Returns the number of further leases that the queue-wide limits allow.
    pub(crate) fn queue_capacity(&self, queue: &str, now: Timestamp) -> u64 {
        let names = self.of_queue.get(queue).into_iter().flatten();
        let limits = names.filter_map(|name| self.all.get(name));
        limits.map(|limit| limit.capacity(now)).min().unwrap_or(u64::MAX)
    }

    /// Returns the number of further leases that the limits allow for tasks of the same class as
    /// `task`.
    pub(crate) fn capacity(&self, queue: &str, task: &Task, now: Timestamp) -> u64 {
        let limits = self.applicable(queue, task).filter_map(|name| self.all.get(name));
        limits.map(|limit| limit.capacity(now)).min().unwrap_or(u64::MAX)
    }

    /// Returns the names of all limits that apply to a task.
    pub(crate) fn applicable(&self, queue: &str, task: &Task) -> impl Iterator<Item = &str> {
        let of_key = task.key().and_then(|key| self.of_key.get(key));
        let of_type = task.task_type().and_then(|task_type| self.of_type.get(task_type));
        let names = of_key.into_iter().chain(of_type).chain(self.of_queue.get(queue)).flatten();
        let limits = names.filter_map(|name| Some((&**name, self.all.get(name)?)));
        let applicable = limits.filter(move |(_, limit)| limit.settings.scope.matches(queue, task));
        applicable.map(|(name, _)| name)
    }

    /// Returns the first limit that does not allow a lease of the task now.
    pub(crate) fn first_exceeded(
        &self,
        queue: &str,
        task: &Task,
        now: Timestamp,
    ) -> Option<(&str, Admission)> {
        let limits = self.applicable(queue, task);
        let limits = limits.filter_map(|name| Some((name, self.all.get(name)?.admission(now))));
        limits.into_iter().find(|(_, admission)| *admission != Admission::Allowed)
    }

    /// Counts a new lease towards all limits that apply to the task.
    pub(crate) fn acquire(&mut self, queue: &str, task: &Task) {
        self.for_each_applicable(queue, task, |_, limit| limit.leased += 1);
    }

    /// Reverts [`acquire`](Self::acquire).
    pub(crate) fn release(&mut self, queue: &str, task: &Task) {
        self.for_each_applicable(queue, task, |_, limit| limit.leased -= 1);
    }

    pub(crate) fn for_each_applicable(
        &mut self,
        queue: &str,
        task: &Task,
        mut action: impl FnMut(&str, &mut Limit),
    ) {
        let Self { all, of_key, of_type, of_queue } = self;
        let of_key = task.key().and_then(|key| of_key.get(key));
        let of_type = task.task_type().and_then(|task_type| of_type.get(task_type));
        let names = of_key.into_iter().chain(of_type).chain(of_queue.get(queue)).flatten();
        for name in names {
            if let Some(limit) = all.get_mut(name)
                && limit.settings.scope.matches(queue, task)
            {
                action(name, limit);
            }
        }
    }

    /// Returns the index that a scope belongs to, and the value by which it is indexed. Empty
    /// scopes match no task and are not indexed.
    fn index(&mut self, scope: &LimitScope) -> Option<(&mut Index, Box<str>)> {
        let (index, target) = match (&scope.key, &scope.task_type, &scope.queue) {
            (Some(key), _, _) => (&mut self.of_key, key),
            (None, Some(task_type), _) => (&mut self.of_type, task_type),
            (None, None, Some(queue)) => (&mut self.of_queue, queue),
            (None, None, None) => return None,
        };
        Some((index, target.as_str().into()))
    }
}

impl Limit {
    /// Checks whether the limit allows one more lease.
    fn admission(&self, now: Timestamp) -> Admission {
        if self.settings.max_concurrency.is_some_and(|max| self.leased >= max) {
            return Admission::Blocked;
        }
        Admission::from_rate(self.bucket.not_before(self.settings.rate.as_ref(), now))
    }

    /// Returns the number of further leases that the limit allows.
    fn capacity(&self, now: Timestamp) -> u64 {
        let max = self.settings.max_concurrency.unwrap_or(u64::MAX);
        max.saturating_sub(self.leased).min(self.bucket.available(self.settings.rate.as_ref(), now))
    }
}

impl LimitScope {
    /// Returns true if the scope includes a task of this queue. The scope must not be empty.
    pub(crate) fn matches(&self, queue: &str, task: &Task) -> bool {
        self.queue.as_deref().is_none_or(|name| name == queue)
            && self.key.as_deref().is_none_or(|key| task.key() == Some(key))
            && self.task_type.as_deref().is_none_or(|task_type| task.task_type() == Some(task_type))
    }
}
