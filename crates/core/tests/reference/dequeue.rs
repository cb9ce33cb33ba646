use ferry_core::command::{Dequeue, UniqueEnd};
use ferry_core::reply::{Dequeued, Lease};
use ferry_core::row::TaskRow;
use ferry_core::{EventName, Rejection, Reply, StateName};

use super::{Reference, Task, not_found};

impl Reference {
    pub(crate) fn dequeue(&mut self, dequeue: Dequeue) -> Result<Reply, Rejection> {
        let Dequeue {
            queues,
            max,
            lease_ms,
            worker,
            settle,
            api_key,
            key_batch,
            ahead,
            waiting,
            ..
        } = dequeue;
        for queue in &queues {
            if !self.queues.contains_key(queue) {
                return Err(not_found(queue));
            }
        }
        let registration = worker.as_deref().filter(|name| self.acts_for(name, &api_key, &queues));
        let has_namesake = worker.is_some() && registration.is_none();
        let (now, settled) = (self.now, self.settle_all(settle));
        let (mut leases, mut bytes, mut not_before_ms) = (Vec::new(), 0, None);
        let mut all_may_wait = waiting > 0 && !self.gets_assignments(registration);
        'queues: for queue in &queues {
            let mut last = None;
            while leases.len() < max as usize {
                let requester = self.requester(registration);
                let waits = leases.len() as u32 + waiting >= max;
                let has_room = match waits {
                    true => all_may_wait && !self.is_draining(registration),
                    false => self.has_capacity_for(requester),
                };
                if !has_room {
                    break 'queues;
                }
                let of_key = last.filter(|_| key_batch).and_then(|last| self.next_of_key(last));
                let next = match of_key.map_or_else(|| self.next(queue, requester), Ok) {
                    Ok(next) => next,
                    Err(at) => {
                        not_before_ms = at.into_iter().chain(not_before_ms).min();
                        break;
                    }
                };
                if self.task_mut(next).row.ttl_ends_at_ms.is_some_and(|end| end <= now) {
                    self.expire(next);
                    self.update_turns();
                    continue;
                }
                if all_may_wait {
                    self.inherit(next);
                    all_may_wait = self.may_wait(next);
                }
                if waits && !all_may_wait {
                    break 'queues;
                }
                if self.keep_apart(next, registration) {
                    last = None;
                    continue;
                }
                bytes += reply_bytes(&self.task_mut(next).row);
                if bytes > 4 * 1_024 * 1_024 && !leases.is_empty() {
                    break 'queues;
                }
                leases.push(self.lease(next, lease_ms, worker.clone(), ahead || all_may_wait));
                self.task_mut(next).row.has_namesake = has_namesake;
                last = Some(next);
                self.consume_dispatch_budget(next);
                self.update_turns();
            }
        }
        let not_before_ms = not_before_ms.filter(|_| leases.is_empty());
        Ok(Reply::Dequeued(Dequeued { settled, leases, not_before_ms }))
    }

    fn may_wait(&self, id: u64) -> bool {
        let (task, settings) = (self.task(id), self.settings(id));
        let options = &task.row.options;
        let own = options.attempt_limits.as_ref().and_then(|own| own.max_lost_leases);
        let shares_key =
            options.key.is_some() && !matches!(settings.key_concurrency, None | Some(1));
        self.has_no_limit(task)
            && (settings.rate, settings.key_rate, settings.max_concurrency) == (None, None, None)
            && !(settings.fair || shares_key)
            && options.locks.is_empty()
            && task.row.requirements.is_none()
            && options.unique.as_ref().is_none_or(|it| it.ends() != UniqueEnd::Start)
            && task.row.ttl_ends_at_ms.is_none_or(|end| end > self.now + 10_000)
            && task.row.lost_leases == 0
            && !(1..=3).contains(&own.unwrap_or(settings.max_lost_leases))
    }

    /// Returns the next task of a key if it could be leased without its key.
    fn next_of_key(&self, leased: u64) -> Option<u64> {
        let (leased, settings) = (self.task(leased), self.settings(leased));
        let is_ordered = settings.key_concurrency.map_or(!settings.fair, |max| max == 1);
        let key = leased.row.options.key.as_ref().filter(|_| is_ordered)?;
        let follows = |task: &&Task| {
            task.queue == leased.queue
                && task.row.options.key.as_ref() == Some(key)
                && task.is(StateName::Ready)
        };
        let task = self.tasks.iter().find(follows)?;
        let is_simple = task.row.options.locks.is_empty() && task.row.requirements.is_none();
        let is_alive = task.row.ttl_ends_at_ms.is_none_or(|end| end > self.now);
        let is_allowed = self.is_within_limits(task) && self.not_before(task) <= self.now;
        (is_simple && is_alive && is_allowed).then_some(task.row.id)
    }

    pub(crate) fn lease(
        &mut self,
        id: u64,
        lease_ms: Option<u64>,
        worker: Option<String>,
        ahead: bool,
    ) -> Lease {
        self.inherit(id);
        self.last_token += 1;
        let (token, now, index) = (self.last_token, self.now, self.index);
        let (standard, max_lost_leases) =
            (self.settings(id).lease_ms, self.settings(id).max_lost_leases);
        let row = &mut self.task_mut(id).row;
        let length = lease_ms.or(row.options.lease_ms).unwrap_or(standard);
        row.state = StateName::Leased.into();
        row.attempt += 1;
        row.token = Some(token);
        row.first_started_at_ms = row.first_started_at_ms.or(row.started_at_ms);
        row.started_at_ms = Some(now);
        row.leased_for_ms = Some(length);
        row.worker = worker.clone();
        row.has_namesake = false;
        row.index = index;
        row.is_ahead = false;
        let own = row.options.attempt_limits.as_ref().and_then(|own| own.max_lost_leases);
        let may_lose = row.lost_leases == 0 && own.unwrap_or(max_lost_leases) != 1;
        let (attempt, may_wait) = (row.attempt, ahead && may_lose);
        let later_limit = self.time_limit_end(id).filter(|_| may_wait).map(|end| end - now);
        self.task_mut(id).row.is_ahead = later_limit.is_some();
        self.task_mut(id).row.outlasts_limit =
            self.time_limit_ms(id).is_some() && self.is_awaited(id);
        let expires_at_ms = self.renew(id);
        self.record_event(id, EventName::Leased, worker);
        Lease {
            task: id,
            token,
            attempt,
            started_at_ms: now,
            expires_at_ms,
            queue: self.task(id).row.queue,
            time_limit_ms: later_limit.unwrap_or(0),
        }
    }
}

/// Returns the size of the payload and the lists. A string counts 48 bytes more than its text.
fn reply_bytes(row: &TaskRow) -> u64 {
    let (options, needed) = (&row.options, row.requirements.iter());
    let pairs = options.labels.iter().chain(needed.clone().flat_map(|needed| &needed.selector));
    let names = options.locks.iter().chain(needed.flat_map(|needed| needed.resources.keys()));
    let strings = pairs.flat_map(|(name, value)| [name, value]).chain(names);
    let lists = strings.map(|text| 48 + text.len()).sum::<usize>() + 8 * options.depends_on.len();
    row.payload_bytes + lists as u64
}
