use ferry_types::limits::{
    DEQUEUE_BYTES_MAX, DEQUEUE_MAX, DUE_PER_ENTRY_MAX, LINES_PER_DEQUEUE_MAX,
};
use ferry_types::{LeaseToken, TaskId};

use crate::command::{Dequeue, OnLoss, QueueSettings, UniqueEnd};
use crate::event::EventName;
use crate::machine::apply::{ApplyContext, ITEM_STEPS};
use crate::machine::queue::Admission;
use crate::machine::select::Effort;
use crate::machine::stats::PickupSample;
use crate::machine::task::{Lease, Task};
use crate::rejection::QueueNotFound;
use crate::reply::Dequeued;
use crate::{Feature, Rejection, reply};

impl ApplyContext<'_> {
    /// Settles leases, then leases ready tasks from the queues in the given order (I6). A
    /// registered worker gets no more tasks than it has capacity for, except those that may wait.
    ///
    /// The dequeue ends at the first task that would make the reply too large, so that no smaller
    /// task overtakes it, and when its steps are used up (I11). A single task may have any size.
    pub(crate) fn dequeue(&mut self, command: Dequeue) -> Result<Dequeued, Rejection> {
        let Dequeue { max, waiting, lease_ms, key_batch, on_loss, ahead, .. } = command;
        let Dequeue { queues, worker, settle, api_key, .. } = command;
        let names = queues.iter().map(String::as_str);
        let worker = worker.as_deref();
        let has_namesake = worker.is_some_and(|it| self.machine.is_namesake(it, &api_key, names));
        let registration = worker.filter(|_| !has_namesake);
        let number = |queue: String| match self.machine.queues.number(&queue) {
            Some(number) => Ok(number),
            None => Err(Rejection::QueueNotFound(QueueNotFound { queue })),
        };
        let queues = queues.into_iter().map(number).collect::<Result<Vec<_>, _>>()?;

        let settled = self.settle_all(settle);
        self.offer_released_locks();
        self.begin_part();
        let mut effort = Effort::new(LINES_PER_DEQUEUE_MAX);
        let (mut leases, mut bytes, mut blocked) = (Vec::new(), 0, Admission::Blocked);
        let mut all_may_wait = waiting > 0 && !self.machine.gets_assignments(registration);
        'queues: for queue in queues {
            let mut last = None;
            while leases.len() < max.min(DEQUEUE_MAX) as usize {
                let is_spent = !leases.is_empty() && !self.has_steps_left();
                let waits = leases.len() >= max.saturating_sub(waiting) as usize;
                let requester = self.machine.requester(registration);
                let has_room = match waits {
                    true => all_may_wait && requester.may_hold_more(),
                    false => requester.has_capacity(),
                };
                if is_spent || !has_room {
                    break 'queues;
                }
                let of_key = last.filter(|_| key_batch).and_then(|last| self.next_of_key(last));
                let next = of_key
                    .map_or_else(|| self.next_unexpired_task(queue, registration, &mut effort), Ok);
                let id = match next {
                    Ok(id) => id,
                    Err(admission) => {
                        blocked = blocked.or(admission);
                        break;
                    }
                };
                if all_may_wait {
                    self.inherit(id);
                    all_may_wait = self.machine.may_wait(id);
                }
                if waits && !all_may_wait {
                    break 'queues;
                }
                if self.keep_apart(id, registration) {
                    if !self.has_steps_left() {
                        break 'queues;
                    }
                    last = None;
                    continue;
                }
                bytes += self.reply_bytes(id);
                if bytes > DEQUEUE_BYTES_MAX && !leases.is_empty() {
                    break 'queues;
                }
                let may_wait = ahead || all_may_wait;
                leases.push(self.lease(id, lease_ms, worker, has_namesake, on_loss, may_wait));
                last = Some(id);
            }
        }
        let not_before_ms = match blocked {
            Admission::NotBefore(at) if leases.is_empty() => Some(at.as_millis()),
            Admission::NotBefore(_) | Admission::Allowed | Admission::Blocked => None,
        };
        Ok(Dequeued { settled, leases, not_before_ms })
    }

    /// Returns the task that follows a leased one in the order of its key, if only the key holds it
    /// back. Tasks with locks or requirements wait for their own turn.
    fn next_of_key(&mut self, leased: TaskId) -> Option<TaskId> {
        let (machine, now) = (&*self.machine, self.machine.now());
        let leased = machine.tasks.get(leased)?;
        let queue = machine.queues.get(leased.queue)?;
        let QueueSettings { key_concurrency, fair, .. } = queue.settings;
        let key = leased.key().filter(|_| key_concurrency.map_or(!fair, |max| max == 1))?;
        let id = queue
            .ready_index
            .key_groups
            .get(key)
            .filter(|group| !group.is_limited)?
            .ready
            .first()?;
        let task = machine.tasks.get(id)?;
        let (limits, name) = (&machine.queues.limits, queue.name.as_str());
        self.work.add(ITEM_STEPS * (1 + limits.examined(name, task)));
        let admission =
            limits.class_admission(name, task, now).and(machine.queue_admission(queue, now));
        let is_simple = task.locks().is_empty() && task.requirements().is_none();
        let is_alive = task.ttl_end().is_none_or(|end| end > now);
        (is_simple && is_alive && admission == Admission::Allowed).then_some(id)
    }

    /// Returns the next task that may be leased. Also expires the tasks before it whose time to
    /// live has ended, up to a fixed number (I11).
    fn next_unexpired_task(
        &mut self,
        queue: u32,
        worker: Option<&str>,
        effort: &mut Effort,
    ) -> Result<TaskId, Admission> {
        for _ in 0..DUE_PER_ENTRY_MAX {
            let queue = self.machine.queues.get(queue).ok_or(Admission::Blocked)?;
            let id =
                self.machine.next_ready_task_within(queue, self.machine.requester(worker), effort);
            self.work.add(ITEM_STEPS * (1 + std::mem::take(&mut effort.examined)));
            let id = id?;
            let end = self.machine.tasks.get(id).and_then(Task::ttl_end);
            if end.is_none_or(|end| end > self.machine.now()) {
                return Ok(id);
            }
            if !self.has_steps_left() {
                break;
            }
            self.expire_ttl(id);
        }
        Err(Admission::Blocked)
    }

    /// Returns the size of a task in the response to a dequeue.
    fn reply_bytes(&self, id: TaskId) -> u64 {
        let task = self.machine.tasks.get(id).expect("ready tasks are in the table");
        let has_lists = self.machine.has(Feature::BoundedWork);
        u64::from(task.payload_bytes) + if has_lists { task.lists_bytes() } else { 0 }
    }

    /// Leases a ready task with the next fencing token (I3).
    pub(crate) fn lease(
        &mut self,
        id: TaskId,
        lease_ms: Option<u64>,
        worker: Option<&str>,
        has_namesake: bool,
        on_loss: Option<OnLoss>,
        may_wait: bool,
    ) -> reply::Lease {
        self.inherit(id);
        let task = self.machine.tasks.get(id).expect("ready tasks are in the table");
        self.work.add_payload(task.payload_bytes.into());
        let attempt = task.attempt.saturating_add(1);
        let (sample, started_at) = (PickupSample::new(task), self.machine.now());
        self.machine.types.count_start(started_at, task, sample.due);
        let settings = self.settings(task.queue);
        let length_ms = lease_ms.unwrap_or(task.lease_ms(settings));
        let has_limits = !self.machine.queues.limits.is_empty();
        let uses_budget = settings.rate.is_some() || settings.fair || has_limits;
        let has_key_rate = settings.key_rate.is_some();
        let limit_ms = task.time_limit_ms(settings);
        // A task that hangs before it can report its start loses its lease. That must happen at
        // most once, and not kill it.
        let may_lose = || task.lost_leases() == 0 && !task.is_last_loss(settings);
        let later_limit_ms = limit_ms.filter(|_| may_wait && may_lose());
        let is_ahead = later_limit_ms.is_some();
        // Consumers with rules for a loss expect the time limit to end their leases.
        let outlasts_limit =
            limit_ms.is_some() && on_loss.is_none() && self.machine.is_awaited(task);
        let (mut expires_at, outage_ms) = (started_at, self.machine.counters.outage_ms);
        let token = LeaseToken::new(self.machine.counters.next_token);
        self.machine.counters.next_token += 1;
        if uses_budget {
            self.consume_dispatch_budget(id);
        }
        let keeps_first = self.machine.has(Feature::FirstStart);
        self.change_task(id, EventName::Leased, |task| {
            let lease = Lease {
                token,
                expires_at,
                length_ms,
                worker: worker.map(Into::into),
                is_ahead,
                outlasts_limit,
                outage_at_start_ms: outage_ms,
                outage_at_expiry_ms: outage_ms,
            };
            task.start_lease(lease, started_at, keeps_first);
            expires_at = task.renew_lease(started_at, limit_ms, outage_ms);
            (task.attempt, task.has_namesake) = (attempt, has_namesake);
            task.end_unique_key_at(UniqueEnd::Start);

            if on_loss.is_some() || task.past_leases().is_some() {
                task.change_past_leases(|past| past.on_loss = on_loss);
            }
        });
        if has_key_rate {
            self.change_key_tokens(id, |tokens, rate| tokens.consume(rate, started_at));
        }
        self.count_lease(&sample, worker, may_wait);
        reply::Lease {
            task: id.get(),
            token: token.get(),
            attempt,
            started_at_ms: started_at.as_millis(),
            expires_at_ms: expires_at.as_millis(),
            queue: if self.machine.has(Feature::LeaseQueues) { sample.queue } else { 0 },
            time_limit_ms: later_limit_ms.unwrap_or(0),
        }
    }

    /// Consumes one token of every rate limit that applies to the task. In a fair queue, also
    /// assigns the last turn to the task's key, or to all tasks without a key.
    pub(crate) fn consume_dispatch_budget(&mut self, id: TaskId) {
        let now = self.machine.now();
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let number = task.queue;
        let is_exempt = self.is_exempt_from_rates(task);
        let (limits, queue) = self.machine.queues.limits_and_queue(number);
        let is_stored = self.changes.queues.contains(&number);
        if !is_stored && (queue.settings.rate.is_some() || queue.settings.fair) {
            self.work.add_bytes(queue.settings.footprint());
        }
        if !is_exempt && queue.bucket.consume(queue.settings.rate.as_ref(), now) {
            self.changes.queues.insert(number);
        }
        if !limits.is_empty() {
            limits.for_each_applicable(queue.name.as_str(), task, |name, limit| {
                let applies = !is_exempt || limit.settings.scope.task_type.is_some();
                if applies && limit.bucket.consume(limit.settings.rate.as_ref(), now) {
                    self.changes.limits.insert(name.into());
                }
            });
        }
        if queue.settings.fair {
            let turn = self.machine.counters.allocate_turn();
            match task.key() {
                // The lease that follows updates the head of the key group, so only the turn
                // changes here.
                Some(key) => {
                    let group = queue.ready_index.key_groups.get_mut(key);
                    group.expect("the key of a ready task has a group").turn = Some(turn);
                    self.changes.key_turns.insert((number, key.into()));
                }
                None => {
                    queue.keyless_turn = Some(turn);
                    self.changes.queues.insert(number);
                }
            }
        }
    }
}
