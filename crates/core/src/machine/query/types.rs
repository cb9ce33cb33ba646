//! The figures of task types, and the limits that a forecast has to know.

use crate::view::types::TypeView;
use crate::{Hold, Machine};

impl Machine {
    /// Returns the counts of the task types of all queues that exist.
    pub fn types(&self) -> Vec<TypeView> {
        let views = self.types.series().iter().filter_map(|series| {
            Some(TypeView {
                queue: self.queues.get(series.queue)?.name.clone(),
                task_type: series.task_type.as_deref().map(Into::into),
                totals: (*series.totals).clone(),
            })
        });
        views.collect()
    }

    /// Describes the rules that can keep the ready tasks of a queue from free workers.
    pub fn limits_of_queue(&self, name: &str) -> Vec<&'static str> {
        let Some(settings) = self.queue_settings(name) else { return Vec::new() };
        let hold = self.hold_of_queue(name);
        let is_for_queue = |scope: &Option<String>| scope.as_deref() == Some(name);
        let has_named_limit = matches!(hold, Some(Hold::Limit(..)))
            || self.queues.limits.after(None).any(|(_, limit)| {
                let scope = &limit.settings.scope;
                let is_counted = |task_type: &str| {
                    let number = self.queues.number(name);
                    let mut series = self.types.series().iter();
                    series.any(|it| {
                        Some(it.queue) == number && it.task_type.as_deref() == Some(task_type)
                    })
                };
                is_for_queue(&scope.queue)
                    || scope.queue.is_none() && scope.task_type.as_deref().is_some_and(is_counted)
            });
        let rules = [
            (self.is_paused(name), "the pause"),
            (settings.rate.is_some(), "the rate limit"),
            (settings.max_concurrency.is_some(), "the limit on leased tasks"),
            (settings.key_rate.is_some(), "the rate of each key"),
            (matches!(hold, Some(Hold::Key(..))), "the order of keys"),
            (matches!(hold, Some(Hold::Lock(..) | Hold::CrowdedLock(_))), "locks"),
            (has_named_limit, "a named limit"),
        ];
        rules.into_iter().filter_map(|(applies, rule)| applies.then_some(rule)).collect()
    }
}
