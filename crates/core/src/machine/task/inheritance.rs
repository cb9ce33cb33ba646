//! The options that a stored task inherits.

use super::Task;
use super::packed::Rules;
use crate::command::{
    ChangeTask, Inheritable, Inheritance, QueueSettings, Source, Sources, TaskDefaults, TaskOptions,
};

impl Task {
    /// Returns the options that it must have now, unless it has them.
    pub(crate) fn new_inheritance(&self, settings: &QueueSettings) -> Option<Inheritance> {
        if !self.is_unfinished() || self.failed().is_some() {
            return None;
        }
        // A dead letter belongs to the consumers of its queue.
        let is_letter = self.died_in().is_some();
        let is_open = |option| match option {
            Inheritable::Ttl => true,
            _ if is_letter => false,
            Inheritable::MaxAttempts | Inheritable::MaxLostLeases | Inheritable::Retry => true,
            // A worker relies on those of its lease.
            Inheritable::Lease | Inheritable::TimeLimit => !self.has_lease(),
            // Children have learned from them whose failure task waits for them.
            Inheritable::Handlers => {
                !self.has_lease() && self.durable().is_none_or(|it| it.children == 0)
            }
        };
        let function = settings.defaults_for(self.task_type()).filter(|_| !is_letter);
        let copy = self.rules().and_then(|it| it.copy.as_deref()).filter(|_| !is_letter);
        let old = self.inheritance();
        Some(old.renewed(function, copy, settings.ttl_ms, is_open)).filter(|new| *new != old)
    }

    /// A new time to live counts from the same start.
    pub(crate) fn set_inheritance(&mut self, new: Inheritance) {
        let (ttl_ms, start) = (self.ttl_ms(), self.ttl_start());
        self.change_options(|options| options.set_inheritance(new));
        if ttl_ms != new.values.ttl_ms {
            self.set_ttl_end(self.ttl_end_from(start));
        }
    }

    /// Sets options as if its call had set them, so that no deploy changes them.
    pub(crate) fn override_options(&mut self, change: &ChangeTask) {
        let mut new = self.inheritance();
        macro_rules! set {
            ($($option:ident $field:ident),*) => {$(
                if change.$field.is_some() {
                    new.values.$field = change.$field;
                    new.sources = new.sources.with(Inheritable::$option, None);
                    new.without &= !Inheritable::$option.bit();
                }
            )*};
        }
        set!(MaxAttempts max_attempts, Retry retry, TimeLimit time_limit_ms);
        self.change_options(|options| {
            options.set_inheritance(new);
            options.without = new.without;
        });
    }

    /// Returns its options without the inherited ones.
    pub(crate) fn own_options(&self) -> TaskOptions {
        let mut options = self.to_options();
        options.set_inheritance(self.inheritance().renewed(None, None, None, |_| true));
        options
    }

    /// Returns false if its call has set the time to live.
    pub(crate) fn inherits_ttl(&self) -> bool {
        self.ttl_ms().is_none() || self.inheritance().sources.of(Inheritable::Ttl).is_some()
    }

    /// Notes that its time to live is that of its queue.
    pub(crate) fn inherit_ttl(&mut self) {
        let (old, source) = (self.inheritance().sources, self.ttl_ms().and(Some(Source::Queue)));
        let new = old.with(Inheritable::Ttl, source);
        if new != old {
            self.change_options(|options| options.sources = new.0);
        }
    }

    fn inheritance(&self) -> Inheritance {
        let values = |rules: &Rules| TaskDefaults {
            max_attempts: rules.max_attempts,
            lease_ms: rules.lease_ms,
            ttl_ms: rules.ttl_ms,
            retry: rules.retry.as_deref().copied(),
            max_lost_leases: rules.attempt_limits.as_ref().and_then(|it| it.max_lost_leases),
            time_limit_ms: rules.attempt_limits.as_ref().and_then(|it| it.time_limit_ms),
            on_failure: rules.on_failure,
            on_cancel: rules.on_cancel,
            undo: rules.undo,
        };
        let (sources, without) = self.rules().map_or((0, 0), |it| (it.sources, it.without));
        Inheritance {
            values: self.rules().map(values).unwrap_or_default(),
            sources: Sources(sources),
            without,
        }
    }
}
