use ferry_types::limits::LIMITS_MAX;

use crate::Rejection;
use crate::command::{DeleteLimit, LimitScope, LimitSettings, PutLimit};
use crate::machine::apply::{ApplyContext, ITEM_STEPS};
use crate::machine::collections::FixedHash;
use crate::machine::queue::{Limit, TokenBucket};
use crate::rejection::{LimitNotFound, TooManyLimits};
use crate::reply::{LimitDeleted, LimitPut};

impl ApplyContext<'_> {
    /// Creates or replaces a limit. Current leases count towards it at once, and consumed rate
    /// tokens stay consumed.
    pub(crate) fn put_limit(&mut self, command: PutLimit) -> Result<LimitPut, Rejection> {
        let PutLimit { limit: name, settings } = command;
        let now = self.machine.now();
        let queues = &mut self.machine.queues;
        let old = queues.limits.get(&name);
        let (created, was_paused) = (old.is_none(), old.is_some_and(|it| it.settings.paused));
        if created && queues.limits.len() >= LIMITS_MAX {
            return Err(Rejection::TooManyLimits(TooManyLimits { limit: LIMITS_MAX as u64 }));
        }
        let (mut bucket, mut scopes) = (TokenBucket::default(), vec![settings.scope.clone()]);
        if let Some(old) = old {
            bucket = old.bucket;
            bucket.change_rate(old.settings.rate.as_ref(), settings.rate.as_ref(), now);
            scopes.push(old.settings.scope.clone());
        }
        let table = self.machine.tasks.table();
        let leased = queues.count_leased(&settings.scope, table);
        let keys = scopes.iter().filter_map(|scope| scope.key.clone()).collect();
        queues.change_limits(&keys, table, |limits| {
            limits.insert(&name, Limit { settings, bucket, leased });
        });
        scopes.iter().for_each(|scope| self.wake_scope(scope));
        self.end_pause(was_paused.then(|| &scopes[1]));
        self.changes.limits.insert(name.into());
        Ok(LimitPut { created, leased })
    }

    /// Wakes waiting dequeues of all queues that a limit may have blocked. A limit on a key also
    /// affects other queues, because it puts the key's tasks in a separate class.
    pub(crate) fn wake_scope(&mut self, scope: &LimitScope) {
        let queue = scope.queue.as_deref().filter(|_| scope.key.is_none());
        let numbers: Vec<u32> = self.machine.queues.with_ready_tasks(queue).collect();
        // A change of a limit visits all queues several times.
        self.work.add(4 * ITEM_STEPS * self.machine.queues.len_with_deleted() as u64);
        numbers.into_iter().for_each(|number| self.wake_queue(number));
    }

    /// Deletes a limit and wakes the dequeues that it may have blocked.
    pub(crate) fn delete_limit(
        &mut self,
        command: &DeleteLimit,
    ) -> Result<LimitDeleted, Rejection> {
        let DeleteLimit { limit: name } = command;
        let queues = &mut self.machine.queues;
        let Some(limit) = queues.limits.get(name) else {
            return Err(Rejection::LimitNotFound(LimitNotFound { limit: name.clone() }));
        };
        let LimitSettings { scope, paused, .. } = limit.settings.clone();
        let keys = scope.key.iter().cloned().collect();
        queues.change_limits(&keys, self.machine.tasks.table(), |limits| {
            limits.remove(name);
        });
        self.wake_scope(&scope);
        self.end_pause(paused.then_some(&scope));
        self.changes.limits.insert(name.as_str().into());
        Ok(LimitDeleted {})
    }

    /// Pauses or resumes the tasks of a queue with a key. The pause outlasts the queue, as all limits do.
    pub(super) fn pause_key(
        &mut self,
        queue: String,
        key: String,
        paused: bool,
    ) -> Result<(), Rejection> {
        let limit = format!("pause-{:016x}", FixedHash::default().text(&queue).text(&key).finish());
        if !paused && self.machine.queues.limits.get(&limit).is_some() {
            return self.delete_limit(&DeleteLimit { limit }).map(drop);
        }
        self.find_queue(&queue)?;
        if paused {
            let scope = LimitScope { queue: Some(queue), key: Some(key), task_type: None };
            let settings = LimitSettings { scope, paused, ..LimitSettings::default() };
            self.put_limit(PutLimit { limit, settings })?;
        }
        Ok(())
    }

    fn end_pause(&mut self, scope: Option<&LimitScope>) {
        let queue = scope.and_then(|it| self.machine.queues.number(it.queue.as_deref()?));
        queue.into_iter().for_each(|number| self.follow_moved_types(number));
    }
}
