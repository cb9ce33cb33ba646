use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use ferry_types::Timestamp;
use prost::Message;

use super::Task;
use super::relations::TaskRelations;
use crate::command::{Requirements, TaskOptions};

/// The options of a task, and the state that depends on them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ActiveOptions {
    pub(crate) options: TaskOptions,
    /// Shared between tasks to save memory.
    pub(crate) requirements: Option<Arc<Requirements>>,
    /// End of the time to live. Recalculated when a client retries the task or runs it now.
    pub(crate) ttl_ends_at: Option<PackedTime>,
    pub(crate) relations: Option<Box<TaskRelations>>,
}

/// A time plus one millisecond. It is never 0, so an `Option` of it needs no further memory.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PackedTime(NonZeroU64);

impl PackedTime {
    pub(crate) const fn new(time: Timestamp) -> Self {
        Self(NonZeroU64::MIN.saturating_add(time.as_millis()))
    }

    pub(crate) const fn get(self) -> Timestamp {
        Timestamp::from_millis(self.0.get() - 1)
    }
}

impl ActiveOptions {
    /// Boxes the options, or returns `None` if all are unset.
    pub(crate) fn boxed(self) -> Option<Box<Self>> {
        let Self { options, requirements, ttl_ends_at, relations } = &self;
        let is_unset = requirements.is_none() && ttl_ends_at.is_none() && relations.is_none();
        // A comparison with the default would call `memcmp`, which is slow for empty lists.
        (!is_unset || options.encoded_len() > 0).then(|| Box::new(self))
    }
}

impl Task {
    pub(crate) fn options(&self) -> Option<&TaskOptions> {
        self.active_options().map(|active| &active.options)
    }

    pub(super) fn active_options(&self) -> Option<&ActiveOptions> {
        self.details.as_ref().and_then(|details| details.options.as_deref())
    }

    pub(crate) fn ttl_end(&self) -> Option<Timestamp> {
        self.active_options().and_then(|active| active.ttl_ends_at).map(PackedTime::get)
    }

    pub(crate) fn ttl_ms(&self) -> Option<u64> {
        self.options()?.ttl_ms
    }

    /// Returns the time from which the time to live counts, or would count if there were one.
    pub(crate) fn ttl_start(&self) -> Timestamp {
        let start = |(end, ttl): (Timestamp, u64)| {
            Timestamp::from_millis(end.as_millis().saturating_sub(ttl))
        };
        self.ttl_end().zip(self.ttl_ms()).map_or(self.due(), start).max(self.enqueued_at)
    }

    /// Gives up the unique key and the effects of lost leases.
    pub(crate) fn change_queue(&mut self, queue: u32) {
        self.queue = queue;
        self.give_up_unique_key();
        if self.past_leases().is_some() {
            self.change_past_leases(|past| (past.on_loss, past.place) = (None, None));
        }
    }

    pub(crate) fn set_ttl(&mut self, ttl_ms: Option<u64>, start: Timestamp) {
        let details = self.details_mut();
        let mut active = details.options.take().unwrap_or_default();
        active.options.ttl_ms = ttl_ms;
        active.ttl_ends_at = ttl_ms.map(|ttl| PackedTime::new(start + Duration::from_millis(ttl)));
        details.options = active.boxed();
        self.drop_default_details();
    }

    pub(crate) fn give_up_unique_key(&mut self) {
        let details = self.details_mut();
        let mut active = details.options.take().unwrap_or_default();
        active.options.unique = None;
        details.options = active.boxed();
    }

    /// Records a move, which otherwise only the last lease does.
    pub(crate) fn mark_moved(&mut self) {
        if self.last_lease().is_none() {
            self.details_mut().options.get_or_insert_default().options.has_moved = true;
        }
    }

    pub(crate) fn key(&self) -> Option<&str> {
        self.options().and_then(|options| options.key.as_deref())
    }

    pub(crate) fn task_type(&self) -> Option<&str> {
        self.options().and_then(|options| options.task_type.as_deref())
    }

    /// Returns the locks that the task needs while it is leased, sorted.
    pub(crate) fn locks(&self) -> &[String] {
        self.options().map_or(&[], |options| &options.locks)
    }

    pub(crate) fn requirements(&self) -> Option<&Arc<Requirements>> {
        self.active_options().and_then(|active| active.requirements.as_ref())
    }

    pub(crate) fn requirements_mut(&mut self) -> Option<&mut Arc<Requirements>> {
        self.details.as_mut()?.options.as_mut()?.requirements.as_mut()
    }

    /// Returns true if only the priority and id decide when the task is leased: no key, lock,
    /// requirement or limit can distinguish it from other tasks of its queue.
    pub(crate) fn is_plain(&self) -> bool {
        self.requirements().is_none()
            && self.place().is_none()
            && self.options().is_none_or(|options| {
                options.key.is_none() && options.task_type.is_none() && options.locks.is_empty()
            })
    }
}
