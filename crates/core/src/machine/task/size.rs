//! The size of tasks, which a queue's `max_bytes` limits.

use std::iter::Sum;
use std::ops::{AddAssign, SubAssign};

use super::Task;
use crate::command::{NewTask, Requirements, TaskOptions};

/// Bytes of one or more tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) payload: u64,
    /// Labels, locks and selectors.
    pub(crate) text: u64,
}

impl Size {
    pub(crate) fn of(task: &Task) -> Self {
        let options = task.options().map_or(0, TaskOptions::text_bytes);
        let requirements = task.requirements().map_or(0, |requirements| requirements.text_bytes());
        Self { payload: task.payload_bytes.into(), text: (options + requirements) as u64 }
    }

    /// Returns the size that a task will have when it is created.
    pub(crate) fn of_new(new: &NewTask) -> Self {
        let requirements = new.requirements.as_ref().map_or(0, Requirements::text_bytes);
        let text = new.options.text_bytes() + requirements;
        Self { payload: new.payload.len() as u64, text: text as u64 }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.payload += other.payload;
        self.text += other.text;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.payload -= other.payload;
        self.text -= other.text;
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        let mut sum = Self::default();
        sizes.for_each(|size| sum += size);
        sum
    }
}
