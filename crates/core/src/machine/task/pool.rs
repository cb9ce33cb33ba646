//! Lets tasks share equal options.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Task;
use super::packed::{PackedOptions, Rules};

/// A pool with this many values starts again, so that options which only one task has cost nothing
/// more. Frequent options then get one further copy.
const VALUES_MAX: usize = 4_096;

/// The options of recent tasks. No result depends on them.
#[derive(Debug, Default)]
pub(crate) struct OptionsPool {
    rules: BTreeSet<Arc<Rules>>,
    options: BTreeSet<Arc<PackedOptions>>,
}

impl OptionsPool {
    /// Replaces the options of a task, or their rules, with an equal copy that others have.
    pub(crate) fn share(&mut self, task: &mut Task) {
        let Some(options) = &mut task.options else { return };
        let Some(own) = Arc::get_mut(options) else { return };
        share(&mut self.rules, &mut own.rules);
        if own.are_worth_sharing() {
            share(&mut self.options, options);
        }
    }

    /// Changes a task, and shares its options if they are new.
    pub(crate) fn change<T>(&mut self, task: &mut Task, change: impl FnOnce(&mut Task) -> T) -> T {
        let address = |task: &Task| task.options.as_ref().map(Arc::as_ptr);
        let (before, result) = (address(task), change(task));
        if address(task) != before {
            self.share(task);
        }
        result
    }
}

/// Equal states can have different pools.
impl PartialEq for OptionsPool {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

fn share<T: Ord>(known: &mut BTreeSet<Arc<T>>, value: &mut Arc<T>) {
    if let Some(equal) = known.get(value) {
        *value = Arc::clone(equal);
        return;
    }
    if known.len() == VALUES_MAX {
        known.clear();
    }
    known.insert(Arc::clone(value));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{NewTask, TaskOptions};

    fn task(pool: &mut OptionsPool, task_type: &str, key: &str) -> Task {
        let (task_type, key) = (Some(task_type.into()), Some(key.into()));
        let options = TaskOptions { task_type, key, ttl_ms: Some(5), ..TaskOptions::default() };
        let new = NewTask { options, ..NewTask::default() };
        let mut task = Task::new(1, new, BTreeSet::new(), Default::default(), Default::default());
        pool.share(&mut task);
        task
    }

    #[test]
    fn equal_options_exist_once_even_after_a_change() {
        let mut pool = OptionsPool::default();
        let mut tasks = ["a", "a", "b"].map(|key| task(&mut pool, "mail", key));
        for _ in 0..2 {
            let [one, same, other] =
                tasks.each_ref().map(|it| it.options.as_ref().expect("options"));
            assert!(
                Arc::ptr_eq(one, same) && one != other && Arc::ptr_eq(&one.rules, &other.rules)
            );
            for task in &mut tasks {
                assert_eq!(task.details, None);
                pool.change(task, |task| task.set_ttl(Some(9), task.ttl_start()));
            }
        }
    }

    #[test]
    fn different_options_do_not_fill_the_pool() {
        let mut pool = OptionsPool::default();
        (0..3 * VALUES_MAX).for_each(|number| drop(task(&mut pool, &number.to_string(), "a")));
        assert!(pool.rules.len().max(pool.options.len()) <= VALUES_MAX);
    }
}
