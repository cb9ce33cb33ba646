//! The size of tasks, which a queue's `max_bytes` limits, and their size in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Sum;
use std::ops::{AddAssign, SubAssign};

use super::Task;
use crate::command::{FailedTask, NewTask};
use crate::footprint::{label_bytes, other_lists_bytes};

/// Bytes of one or more tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// Payloads and records.
    pub(crate) payload: u64,
    /// Labels, locks and selectors.
    pub(crate) text: u64,
    /// The part of `payload` that records take.
    pub(crate) records: u64,
}

impl Size {
    pub(crate) fn of(task: &Task) -> Self {
        if task.options.is_none() && task.extras().is_none() {
            return Self { payload: task.payload_bytes.into(), ..Self::default() };
        }
        let selector = task.requirements().map(|requirements| &requirements.selector);
        let labels = task.labels().map(|(name, value)| name.len() + value.len()).sum();
        let text = text_bytes(labels, selector, task.locks());
        let records = task.durable().map_or(0, |durable| durable.bytes.into());
        Self { payload: u64::from(task.payload_bytes) + records, text, records }
    }

    /// Returns the size that a task will have when it is created.
    pub(crate) fn of_new(new: &NewTask) -> Self {
        let selector = new.requirements.as_ref().map(|requirements| &requirements.selector);
        let labels = pair_bytes(&new.options.labels);
        let text = match &new.options.locks[..] {
            locks @ ([] | [_]) => text_bytes(labels, selector, locks),
            locks => text_bytes(labels, selector, BTreeSet::from_iter(locks)),
        };
        Self { payload: new.payload.len() as u64, text, records: 0 }
    }
}

fn pair_bytes(pairs: &BTreeMap<String, String>) -> usize {
    match pairs.is_empty() {
        true => 0,
        false => pairs.iter().map(|(name, value)| name.len() + value.len()).sum(),
    }
}

fn text_bytes<'a>(
    label_bytes: usize,
    selector: Option<&BTreeMap<String, String>>,
    locks: impl IntoIterator<Item = &'a String>,
) -> u64 {
    let locks: usize = locks.into_iter().map(String::len).sum();
    (label_bytes + selector.map_or(0, pair_bytes) + locks) as u64
}

impl Task {
    /// Returns the memory of the parts that can be large: lists, history and last error.
    pub(crate) fn footprint(&self) -> u64 {
        let Some(details) = &self.details else { return self.lists_bytes() };
        let error = self.last_error().map_or(0, str::len);
        self.lists_bytes()
            + (details.history.bytes() + error) as u64
            + self.failed().map_or(0, FailedTask::footprint)
    }

    /// Returns the memory of the labels, locks, dependencies and requirements.
    pub(crate) fn lists_bytes(&self) -> u64 {
        let requirements = self.requirements().map(|shared| &**shared);
        self.labels().map(label_bytes).sum::<u64>()
            + other_lists_bytes(self.locks(), self.depends_on(), requirements)
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.payload += other.payload;
        self.text += other.text;
        self.records += other.records;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.payload -= other.payload;
        self.text -= other.text;
        self.records -= other.records;
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        let mut sum = Self::default();
        sizes.for_each(|size| sum += size);
        sum
    }
}
