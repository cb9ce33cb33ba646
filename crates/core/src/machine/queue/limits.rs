use std::collections::BTreeMap;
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

/// The part of a scope by which a limit is found: its key, or else its type, or else its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ScopePart {
    Key,
    Type,
    Queue,
}

/// Limits by name.
type Group = BTreeMap<Box<str>, Limit>;

/// All named limits, grouped so that those of a task need no lookup each.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Limits {
    /// The group of each limit.
    places: BTreeMap<Box<str>, (ScopePart, Box<str>)>,
    /// For each [`ScopePart`], the groups by its value.
    groups: [BTreeMap<Box<str>, Group>; 3],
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
        self.places.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Limit> {
        let (part, value) = self.places.get(name)?;
        self.group(*part, value)?.get(name)
    }

    /// Returns the limits, sorted by name, starting after `after`.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = (&str, &Limit)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let places = self.places.range::<str, _>((start, Bound::Unbounded));
        places.filter_map(|(name, _)| Some((&**name, self.get(name)?)))
    }

    /// Adds a limit or replaces the one with this name.
    pub(crate) fn insert(&mut self, name: &str, limit: Limit) {
        self.remove(name);
        let (part, value) = limit.settings.scope.place();
        self.places.insert(name.into(), (part, value.into()));
        let group = self.groups[part as usize].entry(value.into()).or_default();
        group.insert(name.into(), limit);
    }

    /// Returns a copy with no leased tasks; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let mut copy = Self::default();
        for (name, Limit { settings, bucket, .. }) in self.after(None) {
            copy.insert(name, Limit { settings: settings.clone(), bucket: *bucket, leased: 0 });
        }
        copy
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Limit> {
        let (part, value) = self.places.remove(name)?;
        let groups = &mut self.groups[part as usize];
        let group = groups.get_mut(&value)?;
        let limit = group.remove(name);
        if group.is_empty() {
            groups.remove(&value);
        }
        limit
    }

    pub(crate) fn row(&self, name: &str) -> Option<LimitRow> {
        let limit = self.get(name)?;
        Some(LimitRow {
            limit: name.into(),
            settings: limit.settings.clone(),
            full_at_ns: limit.bucket.to_row(),
        })
    }

    /// Returns the class of a task: its type, its key if a limit names it, and its requirements.
    pub(crate) fn class(&self, task: &Task) -> TaskClass {
        let limited_key = task.key().filter(|key| self.group(ScopePart::Key, key).is_some());
        TaskClass {
            task_type: task.task_type().map(Into::into),
            limited_key: limited_key.map(Into::into),
            requirements: task.requirements().map(|requirements| hash_of(requirements)),
        }
    }

    pub(crate) fn group(&self, part: ScopePart, value: &str) -> Option<&Group> {
        self.groups[part as usize].get(value)
    }

    pub(crate) fn is_paused(&self, queue: &str, key: &str) -> bool {
        let mut limits = self.group(ScopePart::Key, key).into_iter().flat_map(Group::values);
        limits.any(|limit| limit.pauses_key_in(queue))
    }

    /// Returns the paused keys of a queue, sorted.
    pub(crate) fn paused_keys(&self, queue: &str) -> impl Iterator<Item = &str> {
        let groups = self.groups[ScopePart::Key as usize].iter();
        let paused = groups.filter(move |(_, all)| all.values().any(|it| it.pauses_key_in(queue)));
        paused.map(|(key, _)| &**key)
    }

    /// Returns the groups that may contain limits of a task, each with its place.
    pub(crate) fn groups_of<'a>(
        &self,
        queue: &'a str,
        task: &'a Task,
    ) -> impl Iterator<Item = ((ScopePart, &'a str), &Group)> {
        places(queue, task).filter_map(|place| Some((place, self.group(place.0, place.1)?)))
    }

    /// Returns the number of limits that are examined when a task is leased or its lease ends.
    pub(crate) fn examined(&self, queue: &str, task: &Task) -> u64 {
        self.groups_of(queue, task).map(|(_, group)| group.len() as u64).sum()
    }

    /// Returns true if a lease of the task takes a place that another one may need.
    pub(crate) fn limits_concurrency(&self, queue: &str, task: &Task) -> bool {
        self.applicable(queue, task).any(|(_, limit)| limit.settings.max_concurrency.is_some())
    }

    /// Checks the limits that apply to all tasks of a queue.
    pub(crate) fn queue_admission(&self, queue: &str, now: Timestamp) -> Admission {
        let admissions = self.of_queue(queue).map(|limit| limit.admission(now));
        admissions.fold(Admission::Allowed, Admission::and)
    }

    /// Checks the limits that apply to a task because of its key or type.
    pub(crate) fn class_admission(&self, queue: &str, task: &Task, now: Timestamp) -> Admission {
        let groups = self.groups_of(queue, task).filter(|((part, _), _)| *part != ScopePart::Queue);
        let limits = groups.flat_map(|(_, group)| group.values());
        let applicable = limits.filter(|limit| limit.settings.scope.matches(queue, task));
        applicable.map(|limit| limit.admission(now)).fold(Admission::Allowed, Admission::and)
    }

    /// Returns the number of further leases that the queue-wide limits allow.
    pub(crate) fn queue_capacity(&self, queue: &str, now: Timestamp) -> u64 {
        self.of_queue(queue).map(|limit| limit.capacity(now)).min().unwrap_or(u64::MAX)
    }

    /// Returns the number of further leases that the limits allow for tasks of the same class as
    /// `task`.
    pub(crate) fn capacity(&self, queue: &str, task: &Task, now: Timestamp) -> u64 {
        let capacities = self.applicable(queue, task).map(|(_, limit)| limit.capacity(now));
        capacities.min().unwrap_or(u64::MAX)
    }

    /// Returns the first limit that does not allow a lease of the task now.
    pub(crate) fn first_exceeded(
        &self,
        queue: &str,
        task: &Task,
        now: Timestamp,
    ) -> Option<(&str, Admission)> {
        let mut limits =
            self.applicable(queue, task).map(|(name, limit)| (name, limit.admission(now)));
        limits.find(|(_, admission)| *admission != Admission::Allowed)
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
        if self.is_empty() {
            return;
        }
        for (part, value) in places(queue, task) {
            for (name, limit) in self.groups[part as usize].get_mut(value).into_iter().flatten() {
                if part == ScopePart::Queue || limit.settings.scope.matches(queue, task) {
                    action(name, limit);
                }
            }
        }
    }

    fn of_queue(&self, queue: &str) -> impl Iterator<Item = &Limit> {
        self.group(ScopePart::Queue, queue).into_iter().flat_map(Group::values)
    }

    pub(crate) fn applicable<'a: 'b, 'b>(
        &'a self,
        queue: &'b str,
        task: &'b Task,
    ) -> impl Iterator<Item = (&'a str, &'a Limit)> + 'b {
        let limits = self.groups_of(queue, task).flat_map(|(_, group)| group);
        let applicable = limits.filter(move |(_, limit)| limit.settings.scope.matches(queue, task));
        applicable.map(|(name, limit)| (&**name, limit))
    }
}

/// Returns the places of the groups that may contain limits of a task.
fn places<'a>(queue: &'a str, task: &'a Task) -> impl Iterator<Item = (ScopePart, &'a str)> {
    let values = [
        (ScopePart::Key, task.key()),
        (ScopePart::Type, task.task_type()),
        (ScopePart::Queue, Some(queue)),
    ];
    values.into_iter().filter_map(|(part, value)| Some((part, value?)))
}

impl Limit {
    const fn max_leased(&self) -> Option<u64> {
        if self.settings.paused { Some(0) } else { self.settings.max_concurrency }
    }

    fn pauses_key_in(&self, name: &str) -> bool {
        self.settings.paused && self.settings.scope.queue.as_deref() == Some(name)
    }

    /// Checks whether the limit allows one more lease.
    fn admission(&self, now: Timestamp) -> Admission {
        if self.max_leased().is_some_and(|max| self.leased >= max) {
            return Admission::Blocked;
        }
        Admission::from_rate(self.bucket.not_before(self.settings.rate.as_ref(), now))
    }

    /// Returns the number of further leases that the limit allows.
    fn capacity(&self, now: Timestamp) -> u64 {
        let max = self.max_leased().unwrap_or(u64::MAX);
        max.saturating_sub(self.leased).min(self.bucket.available(self.settings.rate.as_ref(), now))
    }
}

impl LimitScope {
    /// Returns the place of the scope's group. An empty scope gets a name that no queue has.
    fn place(&self) -> (ScopePart, &str) {
        match (&self.key, &self.task_type) {
            (Some(key), _) => (ScopePart::Key, key),
            (None, Some(task_type)) => (ScopePart::Type, task_type),
            (None, None) => (ScopePart::Queue, self.queue.as_deref().unwrap_or_default()),
        }
    }

    /// Returns true if the scope includes a task of this queue. The scope must not be empty.
    pub(crate) fn matches(&self, queue: &str, task: &Task) -> bool {
        self.queue.as_deref().is_none_or(|name| name == queue)
            && self.key.as_deref().is_none_or(|key| task.key() == Some(key))
            && self.task_type.as_deref().is_none_or(|task_type| task.task_type() == Some(task_type))
    }
}
