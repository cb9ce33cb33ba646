//! Applies `key_rate`. A key whose bucket is empty has no head, so dequeues never look at it. A
//! deadline brings it back.

use std::sync::Arc;

use ferry_types::TaskId;

use crate::command::Rate;
use crate::machine::apply::context::ApplyContext;
use crate::machine::apply::work::TASK_STEPS;
use crate::machine::queue::{KeyBucket, TokenBucket};
use crate::{Feature, Machine};

impl ApplyContext<'_> {
    /// Changes the tokens of a task's key, if it has a rate. No transaction does this.
    pub(crate) fn change_key_tokens(
        &mut self,
        id: TaskId,
        change: impl FnOnce(&mut TokenBucket, Option<&Rate>) -> bool,
    ) {
        let Some(task) = self.machine.tasks.get(id) else { return };
        if let Some(key) = task.key().filter(|_| self.settings(task.queue).key_rate.is_some()) {
            self.change_bucket(task.queue, &key.into(), change);
        }
    }

    /// Brings a bucket up to date with the time, and with the setting of its queue.
    pub(crate) fn refresh_bucket(&mut self, number: u32, key: &Arc<str>) {
        self.change_bucket(number, key, |_, _| true);
    }

    /// Begins to convert the buckets of a queue whose `key_rate` has changed.
    pub(crate) fn change_key_rate(&mut self, number: u32) {
        self.machine.queues.old_key_rates.insert(number, String::new());
        self.update_key_rates();
    }

    /// Converts buckets in alphabetical order. Later entries continue if there are many (I11).
    pub(crate) fn update_key_rates(&mut self) {
        while !self.machine.queues.old_key_rates.is_empty()
            && self.has_steps_left()
            && let Some((number, first)) = self.machine.queues.old_key_rates.pop_first()
        {
            let queues = &mut self.machine.queues;
            let keys: Vec<_> = queues.key_buckets.keys(number, &first).take(2).cloned().collect();
            queues.old_key_rates.extend(keys.get(1).map(|next| (number, next.to_string())));
            self.changes.queues.insert(number);
            keys.first().into_iter().for_each(|key| self.refresh_bucket(number, key));
        }
    }

    pub(crate) fn remove_deleted_buckets(&mut self) {
        while let Some((number, key)) = self.machine.next_deleted_bucket()
            && self.has_steps_left()
        {
            self.refresh_bucket(number, &key);
        }
    }

    fn change_bucket(
        &mut self,
        number: u32,
        key: &Arc<str>,
        change: impl FnOnce(&mut TokenBucket, Option<&Rate>) -> bool,
    ) {
        let (now, queues) = (self.machine.now(), &mut self.machine.queues);
        let rate = queues.get(number).and_then(|queue| queue.settings.key_rate);
        let buckets = queues.key_buckets.change((number, key.clone()), |old| {
            let mut tokens = old.map(|old| old.tokens).unwrap_or_default();
            tokens.change_rate(old.as_ref().map(|old| &old.rate), rate.as_ref(), now);
            change(&mut tokens, rate.as_ref());
            KeyBucket::new(tokens, rate?, now)
        });
        self.work.add(2 * TASK_STEPS);
        self.changes.key_buckets.insert((number, (**key).into()), buckets[1]);
        let [was_empty, is_empty] = buckets.map(|bucket| bucket.is_some_and(|it| it.is_empty));
        if was_empty != is_empty && queues.contains(number) {
            let mut first = None;
            queues.change_group(number, key, self.machine.tasks.table(), |group| {
                (group.is_limited, first) = (is_empty, group.ready.first());
            });
            if let Some(task) =
                first.filter(|_| was_empty).and_then(|id| self.machine.tasks.get(id))
            {
                self.work.add_bytes(task.lists_bytes());
                *self.changes.wakeups_by_queue.entry(number).or_default() += 1;
            }
        }
    }
}

impl Machine {
    pub(crate) fn next_deleted_bucket(&self) -> Option<(u32, Arc<str>)> {
        self.queues.key_buckets.next_deleted().filter(|_| self.has(Feature::DeletedBuckets))
    }
}
