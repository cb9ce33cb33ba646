//! Checks invariants by recalculating indexes and counts from the tasks.

use std::collections::BTreeSet;

use ferry_types::{TaskId, Timestamp};

use crate::machine::Machine;
use crate::machine::tables::Waits;
use crate::machine::task::{BY_QUEUE, DispatchState, Retention, Task, TaskState};

impl Machine {
    /// Checks the state and describes the first violated invariant; for tests.
    pub fn check(&self) -> Result<(), String> {
        self.check_queues()?;
        self.check_names()?;
        self.check_leases()?;
        self.tasks.check()?;
        self.check_dependencies()?;
        self.schedules.check()?;
        self.api_keys.check()?;
        for (id, task) in self.tasks.after(None) {
            self.check_task(task)
                .and_then(|()| self.check_records(id, task))
                .map_err(|error| format!("{id} {error}: {task:?}"))?;
        }
        for namespace in self.idempotency.namespaces() {
            namespace.check()?;
            if namespace.last_number() >= Some(self.counters.next_idempotency) {
                return Err("the number of the next cached reply is taken".into());
            }
        }
        Ok(())
    }

    /// I6, I7: counts, bytes, indexes, locks, limits and workers equal the ones that are
    /// recalculated from the tasks.
    fn check_queues(&self) -> Result<(), String> {
        for (number, queue) in self.queues.active().chain(self.queues.deleted()) {
            if number >= self.counters.next_queue {
                return Err(format!("the number of the next queue belongs to {}", queue.name));
            }
        }
        let mut expected = self.queues.without_tasks();
        for (id, task) in self.tasks.after(None) {
            if !expected.contains(task.queue) {
                return Err(format!("{id} has no queue"));
            }
            expected.add(id, task);
            let holding = expected.workers.session_of(task);
            expected.workers.move_lease((id, task), None, holding);
            let table = self.tasks.table();
            expected.update_task((id, task), DispatchState::Inactive, task.dispatch_state(), table);
        }
        expected.forget_changes();
        for (number, queue) in self.queues.active().chain(self.queues.deleted()) {
            let expected = expected.any(number);
            if expected != queue {
                return Err(format!("expected {expected:?}, found {queue:?}"));
            }
        }
        if expected != self.queues {
            return Err("locks, limits, workers or assigning queues do not match the tasks".into());
        }
        self.check_key_groups()
    }

    /// In a fair queue every key with a ready task has a turn. In other queues no key has one.
    pub(crate) fn check_key_groups(&self) -> Result<(), String> {
        for (_, queue) in self.queues.active().chain(self.queues.deleted()) {
            let mut turns: Vec<u64> = queue.keyless_turn.into_iter().collect();
            for (key, group) in &queue.ready_index.key_groups {
                if group.is_empty() {
                    return Err(format!("the key {key} has no tasks left"));
                }
                let is_fair = queue.key_rule(key).is_fair();
                let is_wrong = if is_fair { group.needs_turn() } else { group.turn.is_some() };
                if is_wrong {
                    return Err(format!("the turn of the key {key} is wrong"));
                }
                turns.extend(group.turn);
            }
            let are_allocated = turns.iter().all(|turn| *turn < self.counters.next_turn);
            if !are_allocated || queue.settings.fair != queue.keyless_turn.is_some() {
                return Err(format!("the turns in {} are wrong", queue.name));
            }
        }
        Ok(())
    }

    /// Names refer to active queues. Deleted queues still have tasks, and these are due for removal
    /// (I11).
    fn check_names(&self) -> Result<(), String> {
        for (number, queue) in self.queues.active() {
            if self.queues.number(queue.name.as_str()) != Some(number) {
                return Err(format!("the name of queue {} is not indexed", queue.name));
            }
        }
        if self.queues.after(None).count() != self.queues.len() {
            return Err("a name refers to a missing queue".into());
        }
        for (_, queue) in self.queues.deleted() {
            if queue.first_task().is_none() {
                return Err(format!("the deleted queue {} has no tasks left", queue.name));
            }
            if self.next_deadline().is_none_or(|at| at > self.now()) {
                return Err(format!("no deadline is set for removing the tasks of {}", queue.name));
            }
        }
        Ok(())
    }

    /// I2, I3: tokens of leases are unique and lower than the next token.
    fn check_leases(&self) -> Result<(), String> {
        let mut tokens = BTreeSet::new();
        for (id, task) in self.tasks.after(None) {
            let Some(lease) = task.lease() else { continue };
            if lease.token.get() >= self.counters.next_token || !tokens.insert(lease.token) {
                return Err(format!("the token of {id} is not unique: {task:?}"));
            }
        }
        Ok(())
    }

    /// Each dependency of a blocked task is unfinished, recorded as finished, or dead while the task
    /// waits for its retry.
    fn check_dependencies(&self) -> Result<(), String> {
        for (id, task) in self.tasks.after(None) {
            let mut rows = Waits::rows_of(id, task, &self.tasks.workflows);
            if !rows.all(|row| self.tasks.waits.row(id, TaskId::new(row.dependency)) == Some(row)) {
                return Err(format!("a dependency of {id} is not indexed"));
            }
        }
        for (id, waiting) in self.tasks.waits.pairs() {
            let waiting = self.tasks.get(waiting).filter(|task| !task.may_have_abandoned_waits());
            if waiting.is_some_and(|task| !task.waits().is_some_and(|waits| waits.contains(&id))) {
                return Err(format!("a task is indexed that does not wait for {id}"));
            }
            let is_unfinished = self.tasks.get(id).is_some_and(Task::is_unfinished);
            let only_waits_for_retry = self.tasks.first_dependent(id).is_none();
            if is_unfinished == self.ended.contains_key(&id) && !only_waits_for_retry {
                return Err(format!("the finished dependency {id} is not recorded"));
            }
        }
        Ok(())
    }

    /// A workflow that keeps its results suspends the retention of all its tasks, until none is
    /// unfinished or dead.
    fn check_retention(&self, task: &Task) -> Result<(), String> {
        let workflows = &self.tasks.workflows;
        let keeping = task.workflow().filter(|first| workflows.keeps_results(*first));
        let fits = match task.retention() {
            Retention::FromFinish => keeping.is_none(),
            Retention::Suspended => keeping.is_some(),
            Retention::From(start) => {
                start <= self.now() && keeping.is_some() && !task.is_unfinished() && !task.is_dead()
            }
        };
        if fits { Ok(()) } else { Err("has a retention that does not match its workflow".into()) }
    }

    /// I14, as far as memory shows it.
    fn check_records(&self, id: TaskId, task: &Task) -> Result<(), String> {
        let Some(durable) = task.durable().filter(|_| self.known_task(id).is_some()) else {
            return Ok(());
        };
        let children = self.tasks.children_of(id).count();
        let awaited = self.tasks.children_of(id).filter(|it| task.takes_outcome_of(*it));
        let numbers = awaited.filter_map(|it| Some(self.tasks.get(it)?.durable()?.child));
        let awaited = numbers.collect::<BTreeSet<_>>().len();
        let is_abandoned =
            matches!(task.state(), TaskState::Cancelled { .. } | TaskState::Expired { .. });
        let is_valid = durable.fits()
            && (task.life().ignored..=durable.records).contains(&task.life().inherited)
            && !task.is_woken()
            && (task.is_unfinished() || !durable.owes_outcome)
            && (!task.takes_records() || awaited == durable.unfinished_children() as usize)
            && (!is_abandoned
                || children == 0
                || self.leftovers.contains_key(&(crate::row::LeftoverRow::CHILDREN, id.get())));
        if is_valid { Ok(()) } else { Err("does not match its records".into()) }
    }

    fn check_task(&self, task: &Task) -> Result<(), String> {
        let now = self.now();
        if task.enqueued_at > now {
            return Err("was enqueued in the future".into());
        }
        self.check_retention(task)?;
        let is_kept = task.is_kept_for_workflow();
        let is_later = |end: &Timestamp, start: &Timestamp| end > start || *end == BY_QUEUE;
        let was_leased = task.last_lease().is_some();
        let fits = match task.state() {
            // Its worker may have released it for later.
            TaskState::Scheduled => task.attempt == 0 || was_leased,
            TaskState::Blocked => {
                task.relations().is_some_and(|relations| !relations.waits_for.is_empty())
                    || task.failed().is_some_and(|failed| failed.guardian > 0)
            }
            TaskState::Ready => task.due() <= now,
            TaskState::Cancelled { lease, finished_at, .. } => {
                let was_held = lease.is_none() || task.attempt > 0 && was_leased;
                was_held && *finished_at <= now
            }
            TaskState::Expired { finished_at, kept_until } => {
                *finished_at <= now && (is_kept || is_later(kept_until, finished_at))
            }
            TaskState::Leased(_) => task.due() <= now && task.attempt > 0 && was_leased,
            TaskState::Retrying => was_leased,
            TaskState::Succeeded { finished_at, kept_until, .. } => {
                task.attempt > 0
                    && *finished_at <= now
                    && (is_kept || is_later(kept_until, finished_at))
            }
            TaskState::Dead { finished_at, kept_until } => {
                task.attempt > 0
                    && *finished_at <= now
                    && kept_until.is_none_or(|end| is_later(&end, finished_at))
            }
        };
        if fits { Ok(()) } else { Err("does not match its state".into()) }
    }
}
