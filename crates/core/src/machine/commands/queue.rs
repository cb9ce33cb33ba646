use ferry_types::QueueName;
use ferry_types::limits::{KEYS_SETTLED_MAX, QUEUES_MAX};

use crate::command::{Annotation, DeleteQueue, PauseQueue, PutQueue, QueueSettings};
use crate::footprint::counted;
use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::machine::queue::Queue;
use crate::machine::task::Task;
use crate::rejection::{
    Deferred, QueueNotEmpty, QueueNotFound, SettingsChanged, TooManyKeys, TooManyQueues,
};
use crate::reply::{QueueDeleted, QueuePaused, QueuePut, QueueStatus};
use crate::row::Retiming;
use crate::{Feature, Rejection};

impl ApplyContext<'_> {
    /// Creates a queue or replaces its settings. Existing tasks stay, even if they exceed the new
    /// bounds.
    pub(crate) fn put_queue(&mut self, command: PutQueue) -> Result<QueuePut, Rejection> {
        let PutQueue { queue: name, mut settings, expected, if_absent, .. } = command;
        if let Some(number) = self.machine.queues.number(&name).filter(|_| if_absent) {
            return Ok(QueuePut { created: false, status: self.queue_status(number) });
        }
        if let Some(expected) = expected
            && *self.settings(self.find_queue(&name)?) != expected
        {
            return Err(Rejection::SettingsChanged(SettingsChanged {
                queue: name,
                annotation: None,
            }));
        }
        self.require_annotation(&name, command.if_annotation.as_deref())?;
        let stored = || self.machine.queue_settings(&name)?.declared.clone();
        settings.declared = settings.declared.or_else(stored);
        let stored = || self.machine.queue_settings(&name)?.types.clone();
        settings.types = settings.types.or_else(stored).filter(|types| !types.by_name.is_empty());
        self.require_room_for_annotations(&name, &settings)?;
        let Some(number) = self.machine.queues.number(&name) else {
            let number = self.create_queue(&name, settings)?;
            return Ok(QueuePut { created: true, status: self.queue_status(number) });
        };
        let queue = self.machine.queues.any(number);
        let (ttl_ms, delay) = (settings.ttl_ms, command.delay);
        let of_ttl = |it: &Retiming| it.delay.is_none() && !it.of_declarations;
        let unfinished = self.machine.queues.retimings_of(number).find(of_ttl);
        let changes_inheritance = command.retroactive_ttl
            || (ttl_ms, &settings.types) != (queue.settings.ttl_ms, &queue.settings.types);
        let mut known =
            [ttl_ms, queue.settings.ttl_ms].into_iter().chain(unfinished.map(|it| it.up_to_ms));
        let up_to_ms = known.try_fold(0, |longest, ms| Some(ms?.max(longest)));
        if delay.is_some() && queue.changes_delays {
            return Err(Rejection::Deferred(Deferred::default()));
        }
        if changes_key_rules(&queue.settings, &settings) {
            if queue.ready_index.key_groups.len() > KEYS_SETTLED_MAX {
                let limit = KEYS_SETTLED_MAX as u64;
                return Err(Rejection::TooManyKeys(TooManyKeys { queue: name, limit }));
            }
            if !self.update_keys(number) {
                return Err(Rejection::Deferred(Deferred::default()));
            }
        }
        if settings.result_retention_ms > self.settings(number).result_retention_ms {
            self.end_outlived_segments(number);
        }
        self.change_settings(number, settings);
        if command.retroactive_ttl {
            self.begin_retiming(number, Retiming { ttl_ms, up_to_ms, ..Retiming::default() });
        }
        if changes_inheritance && self.machine.has(Feature::Precedence) {
            self.begin_retiming(number, Retiming { of_declarations: true, ..Retiming::default() });
        }
        if delay.is_some() {
            self.begin_retiming(number, Retiming { delay, ..Retiming::default() });
        }
        Ok(QueuePut { created: false, status: self.queue_status(number) })
    }

    pub(super) fn require_annotation(
        &self,
        queue: &str,
        expected: Option<&Annotation>,
    ) -> Result<(), Rejection> {
        let Some(Annotation { name, value }) = expected else { return Ok(()) };
        let stored = self.machine.queue_settings(queue).and_then(|it| it.annotations.get(name));
        if stored.map_or("", String::as_str) == value {
            return Ok(());
        }
        Err(Rejection::SettingsChanged(SettingsChanged {
            queue: queue.into(),
            annotation: Some(name.clone()),
        }))
    }

    /// Sums up the annotations of all queues, but only if large ones grow.
    fn require_room_for_annotations(
        &mut self,
        name: &str,
        new: &QueueSettings,
    ) -> Result<(), Rejection> {
        let old = self.machine.queue_settings(name).map_or(0, QueueSettings::footprint);
        let new = new.footprint();
        self.work.add_bytes(new);
        if counted(new) <= counted(old) {
            return Ok(());
        }
        let mut all = 0;
        for (_, queue) in self.machine.queues.active() {
            all += counted(queue.settings.footprint());
            let types = queue.settings.types.as_ref().map_or(0, |types| types.by_name.len());
            self.work.add(1 + (queue.settings.annotations.len() + types) as u64 / 8);
        }
        self.require_room("annotations", all, old, new)
    }

    /// Creates a queue and returns its number. The name must be unused.
    pub(crate) fn create_queue(
        &mut self,
        name: &str,
        settings: QueueSettings,
    ) -> Result<u32, Rejection> {
        // The API rejects invalid names, but an entry in the log still needs a reply.
        let Ok(parsed) = name.parse::<QueueName>() else {
            return Err(Rejection::QueueNotFound(QueueNotFound { queue: name.into() }));
        };
        if self.machine.queues.len() >= QUEUES_MAX {
            return Err(Rejection::TooManyQueues(TooManyQueues { limit: QUEUES_MAX as u64 }));
        }
        let number = self.machine.counters.next_queue;
        self.machine.counters.next_queue += 1;
        let keyless_turn = settings.fair.then(|| self.machine.counters.allocate_turn());
        let mut queue = Queue::new(parsed, settings);
        queue.keyless_turn = keyless_turn;
        let is_new = self.machine.queues.insert(number, queue);
        assert!(is_new, "the name or number of the new queue is taken");
        self.work.add(2 * TASK_STEPS);
        self.save_new_queue(number);
        self.changes.queues.insert(number);
        Ok(number)
    }

    pub(crate) fn find_queue(&self, name: &str) -> Result<u32, Rejection> {
        let not_found = || Rejection::QueueNotFound(QueueNotFound { queue: name.into() });
        self.machine.queues.number(name).ok_or_else(not_found)
    }

    pub(crate) fn queue_status(&self, number: u32) -> Option<Box<QueueStatus>> {
        let queue = self.machine.queues.get(number)?;
        let oldest_ready = queue.oldest_ready().and_then(|id| self.machine.tasks.get(id));
        let age = |task: &Task| {
            self.machine.now().saturating_since(self.machine.aged(task.began_at())).as_millis()
        };
        Some(Box::new(QueueStatus {
            settings: queue.settings.clone(),
            paused: queue.paused,
            counts: self.machine.all_counts(number, queue),
            bytes: self.machine.bytes(queue.size()),
            oldest_ready_age_ms: oldest_ready
                .map(|task| u64::try_from(age(task)).unwrap_or(u64::MAX)),
        }))
    }

    /// Deletes a queue. Unless `force` is set, it must contain only succeeded, cancelled and
    /// expired tasks.
    ///
    /// The queue disappears at once, and its name can be reused. Later entries remove its tasks, a
    /// limited number each (I11).
    pub(crate) fn delete_queue(
        &mut self,
        command: &DeleteQueue,
    ) -> Result<QueueDeleted, Rejection> {
        let DeleteQueue { queue: name, force } = command;
        let number = self.machine.queues.number(name);
        let Some((number, queue)) =
            number.and_then(|number| Some((number, self.machine.queues.get(number)?)))
        else {
            return Err(Rejection::QueueNotFound(QueueNotFound { queue: name.clone() }));
        };
        let counts = self.machine.all_counts(number, queue);
        if !force && counts.unfinished() + counts.dead > 0 {
            return Err(Rejection::QueueNotEmpty(QueueNotEmpty { queue: name.clone(), counts }));
        }
        self.deleted_queues.push(queue.name.clone());
        self.machine.queues.delete(number);
        self.machine.stats.remove(&number);
        let slots = self.machine.failures.remove_queue(number, name);
        self.work.add(TASK_STEPS * slots.len() as u64);
        self.changes.failures.extend(slots.into_iter().map(|slot| (number, slot)));
        self.changes.queues.insert(number);
        Ok(QueueDeleted {})
    }

    /// Pauses or resumes a queue. Waiting dequeues are woken when it resumes.
    pub(crate) fn pause_queue(&mut self, command: PauseQueue) -> Result<QueuePaused, Rejection> {
        let PauseQueue { queue: name, paused, key } = command;
        if let Some(key) = key {
            return self.pause_key(name, key, paused).map(|()| QueuePaused::default());
        }
        let number = self.find_queue(&name)?;
        if let Some(queue) = self.machine.queues.get_mut(number)
            && queue.paused != paused
        {
            queue.paused = paused;
            self.machine.queues.update_assigning(number);
            self.changes.queues.insert(number);
            if !paused {
                self.wake_queue(number);
                self.follow_moved_types(number);
            }
        }
        Ok(QueuePaused { status: self.queue_status(number) })
    }

    /// Lets the tasks that a pause has held back follow their types to other queues.
    pub(super) fn follow_moved_types(&mut self, number: u32) {
        if self.settings(number).types.as_ref().is_some_and(|it| !it.moved.is_empty()) {
            self.begin_retiming(number, Retiming { of_declarations: true, ..Retiming::default() });
        }
    }

    /// Replaces the settings. Consumed rate tokens stay consumed. If the queue becomes fair, its
    /// keys get turns in alphabetical order, after the tasks without a key.
    pub(crate) fn change_settings(&mut self, number: u32, settings: QueueSettings) {
        let now = self.machine.now();
        let queue = self.machine.queues.any_mut(number);
        queue.bucket.change_rate(queue.settings.rate.as_ref(), settings.rate.as_ref(), now);
        let old = std::mem::replace(&mut queue.settings, settings.clone());
        self.changes.queues.insert(number);
        if settings.fair != old.fair {
            queue.keyless_turn = settings.fair.then(|| self.machine.counters.allocate_turn());
        }
        self.machine.tasks.retentions.update_ends(number, &settings);
        if changes_key_rules(&old, &settings) {
            self.change_key_rules(number, &old);
        }
        if settings.key_rate != old.key_rate {
            self.change_key_rate(number);
        }
        self.machine.queues.update_assigning(number);
        if changes_selection(&old, &settings) {
            self.wake_queue(number);
        }
    }
}

pub(crate) fn changes_key_rules(old: &QueueSettings, new: &QueueSettings) -> bool {
    (new.fair, new.key_concurrency) != (old.fair, old.key_concurrency)
}

/// Returns true if the new settings may allow tasks that the old ones blocked.
fn changes_selection(one: &QueueSettings, other: &QueueSettings) -> bool {
    fn selection_rules(settings: &QueueSettings) -> impl PartialEq + '_ {
        let QueueSettings { max_concurrency, rate, key_concurrency, fair, assign, .. } = settings;
        (max_concurrency, rate, key_concurrency, fair, assign)
    }
    selection_rules(one) != selection_rules(other)
}
