//! Applies a change of `fair` or `key_concurrency` to the keys of a queue, in alphabetical order.
//! If there are many keys, later entries continue (I11).

use std::ops::Bound;

use crate::command::QueueSettings;
use crate::machine::apply::context::ApplyContext;
use crate::machine::apply::work::TASK_STEPS;
use crate::row::OldKeyRules;

impl ApplyContext<'_> {
    /// Begins to update the keys of a queue whose settings have changed from `old`.
    pub(crate) fn change_key_rules(&mut self, number: u32, old: &QueueSettings) {
        let QueueSettings { fair, key_concurrency, .. } = *old;
        let rules = OldKeyRules { updated: None, fair, key_concurrency };
        self.machine.queues.any_mut(number).old_key_rules = Some(Box::new(rules));
        self.machine.queues.updating_keys.insert(number);
        self.update_keys(number);
    }

    /// Continues the updates of all queues.
    pub(crate) fn update_all_keys(&mut self) {
        while let Some(number) = self.machine.queues.updating_keys.first().copied()
            && self.update_keys(number)
        {}
    }

    /// Continues the update of a queue, if there is one. Returns false if the steps do not suffice.
    pub(crate) fn update_keys(&mut self, number: u32) -> bool {
        while self.machine.queues.any(number).old_key_rules.is_some() {
            if !self.has_steps_left() {
                return false;
            }
            self.changes.queues.insert(number);
            self.update_next_key(number);
        }
        true
    }

    fn update_next_key(&mut self, number: u32) {
        let queue = self.machine.queues.any_mut(number);
        let Some(old) = &mut queue.old_key_rules else { return };
        let after = old.updated.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut groups =
            queue.ready_index.key_groups.range_mut::<str, _>((after, Bound::Unbounded));
        let Some((key, group)) = groups.next() else {
            queue.old_key_rules = None;
            self.machine.queues.updating_keys.remove(&number);
            return self.wake_queue(number);
        };
        let key = key.clone();
        old.updated = Some(key.to_string());
        let first = group.ready.first().and_then(|id| self.machine.tasks.get(id));
        self.work.add(2 * TASK_STEPS);
        self.work.add_bytes(first.map_or(0, |task| task.lists_bytes()));
        if queue.settings.fair != old.fair {
            let has_turn = queue.settings.fair && first.is_some();
            group.turn = has_turn.then(|| self.machine.counters.allocate_turn());
            self.changes.key_turns.insert((number, key.clone()));
        }
        self.machine.queues.change_group(number, &key, self.machine.tasks.table(), |_| {});
    }
}
