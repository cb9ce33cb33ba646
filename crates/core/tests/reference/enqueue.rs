use std::collections::BTreeSet;

use bytes::Bytes;
use ferry_core::command::{ChangeTask, Enqueue, NewTask, OnConflict, QueueSettings, TaskOptions};
use ferry_core::rejection::{QueueFull, TaskNotFound};
use ferry_core::reply::{Enqueued, ExistingTask};
use ferry_core::row::TaskRow;
use ferry_core::{EventName, Rejection, Reply, StateName};

use super::{Reference, Task, counted_bytes, inheritance, not_found};

impl Reference {
    /// Adds a task and records its enqueue.
    pub(crate) fn add_task(&mut self, queue: String, row: TaskRow, waits: Vec<u64>) {
        let id = row.id;
        let settings = &self.queues[&queue].settings;
        self.tasks.push(Task {
            retentions: (settings.result_retention_ms, settings.dead_retention_ms),
            original_queue: queue.clone(),
            queue,
            row,
            waits,
            result: Bytes::new(),
            report: None,
            history: Vec::new(),
            jitter: 0,
        });
        self.record_event(id, EventName::Enqueued, None);
        self.update_turns();
    }

    pub(crate) fn enqueue(
        &mut self,
        Enqueue { queue, mut tasks, create_queue, .. }: Enqueue,
    ) -> Result<Reply, Rejection> {
        if !self.queues.contains_key(&queue) && !create_queue {
            return Err(not_found(&queue));
        }
        for (item, task) in tasks.iter().enumerate() {
            for id in task.options.depends_on.iter().copied() {
                let item = (tasks.len() > 1).then_some(item as u32);
                let missing = Rejection::TaskNotFound(TaskNotFound { task: id, item });
                self.find_task(id).map_err(|_| missing)?;
            }
        }
        let (owners, followed) = self.existing_tasks(&queue, &tasks)?;
        for (position, owner) in &followed {
            let fits = self.find_task(*owner).is_ok_and(|it| it.fits(&tasks[*position as usize]));
            let options = &mut tasks[*position as usize].options;
            if options.depends_on.is_empty()
                && self.find_task(*owner).is_ok_and(Task::is_unfinished)
            {
                (options.depends_on, options.run_on_dependency_failure) = (vec![*owner], true);
                options.unique.iter_mut().for_each(|unique| unique.supersedes = fits);
            }
        }
        let is_stored = tasks.iter().any(|task| task.age_ms.is_some());
        if !self.queues.contains_key(&queue) {
            self.set_queue(queue.clone(), QueueSettings::standard());
        }
        let (mut existing, mut replacements, mut replaced_bytes) = (Vec::new(), Vec::new(), 0);
        let (old, tasks): (Vec<_>, Vec<_>) = (0..)
            .zip(tasks)
            .partition(|(position, _)| owners.iter().any(|(owned, _)| owned == position));
        for ((position, task), (_, new)) in owners.into_iter().zip(old) {
            existing.push(ExistingTask { position, task, row: None });
            if new.options.unique.as_ref().map(|unique| unique.on_conflict())
                == Some(OnConflict::Replace)
                && self.can_replace(task, &queue, &new)
            {
                replaced_bytes += self.find_task(task)?.row.payload_bytes;
                replacements.push((task, new));
            }
        }
        let tasks: Vec<NewTask> = tasks.into_iter().map(|(_, task)| task).collect();
        let count = tasks.len() as u64;
        let new_bytes = |new: &NewTask| counted_bytes(&self.new_row(&queue, new.clone()));
        let payloads = replacements.iter().map(|(_, new)| new.payload.len() as u64);
        let bytes = tasks.iter().map(new_bytes).chain(payloads).sum::<u64>();
        self.require_capacity(&queue, count, bytes.saturating_sub(replaced_bytes))?;
        replacements.into_iter().for_each(|(task, new)| self.replace(task, new));
        for (_, owner) in followed {
            self.tasks
                .iter_mut()
                .filter(|it| it.row.id == owner)
                .for_each(|it| it.row.options.unique = None);
        }
        if let ([only], 0, false) = (&mut existing[..], count, is_stored) {
            only.row = Some(Box::new(self.owner_row(&queue, only.task)));
        }
        let first_task = self.last_task + 1;
        let has_dependencies = matches!(&tasks[..], [task] if !task.options.depends_on.is_empty());
        let ttl_ms = match &tasks[..] {
            [task] if task.options.ttl_ms.is_none() => self.queues[&queue].settings.ttl_ms,
            _ => None,
        };
        let defaults = match &tasks[..] {
            [task] => self.queues[&queue]
                .settings
                .defaults_for(task.options.task_type.as_deref())
                .copied()
                .map(Box::new),
            _ => None,
        };
        let mut cancelled = Vec::new();
        for new in tasks {
            self.last_task += 1;
            let (waits_for, failed) = self.dependencies(&new);
            let mut row = self.new_row(&queue, new);
            if !waits_for.is_empty() {
                row.state = StateName::Blocked.into();
            }
            row.waits_for = waits_for;
            self.add_task(queue.clone(), row, Vec::new());
            cancelled.extend(failed.then_some(self.last_task));
        }
        cancelled.into_iter().for_each(|id| self.finish(id, StateName::Cancelled));
        let (at_ms, index) = (self.now, self.index);
        let state = match has_dependencies {
            true => {
                self.find_task(first_task).map_or(StateName::Cancelled, |task| task.row.state())
            }
            false => StateName::Unknown,
        };
        let (tasks, state) = (count as u32, state.into());
        Ok(Reply::Enqueued(Enqueued {
            first_task,
            tasks,
            at_ms,
            index,
            state,
            ttl_ms,
            existing,
            defaults,
        }))
    }

    /// Applies an enqueue to the task that owns its unique key.
    fn replace(&mut self, task: u64, new: NewTask) {
        let enqueued_at = self.task(task).unique_since();
        let due = new.run_at_ms.unwrap_or(self.requested_at(&new) + new.delay_ms);
        let max_delay = new.options.unique.and_then(|unique| unique.max_delay_ms);
        self.replace_fields(ChangeTask {
            max_attempts: None,
            retry: None,
            time_limit_ms: None,
            task,
            payload: Some(new.payload),
            payload_is_bytes: new.payload_is_bytes,
            priority: Some(new.priority),
            run_at_ms: Some(max_delay.map_or(due, |max| due.min(enqueued_at + max))),
            delay_ms: None,
        });
    }

    pub(crate) fn require_capacity(
        &self,
        queue: &str,
        count: u64,
        bytes: u64,
    ) -> Result<(), Rejection> {
        let settings = &self.queues[queue].settings;
        let unfinished =
            self.tasks.iter().filter(|task| task.queue == queue && task.is_unfinished());
        let unfinished = unfinished.count() as u64;
        let full =
            |limit, bytes| Rejection::QueueFull(QueueFull { queue: queue.into(), limit, bytes });
        if let Some(limit) = settings.max_tasks.filter(|max| count > 0 && unfinished + count > *max)
        {
            return Err(full(limit, false));
        }
        let is_exceeded = |max: &u64| count + bytes > 0 && self.bytes(queue) + bytes > *max;
        if let Some(limit) = settings.max_bytes.filter(is_exceeded) {
            return Err(full(limit, true));
        }
        Ok(())
    }

    pub(crate) fn requested_at(&self, new: &NewTask) -> u64 {
        self.now.saturating_sub(new.age_ms.unwrap_or(0))
    }

    pub(crate) fn new_row(&self, queue: &str, mut new: NewTask) -> TaskRow {
        inheritance::inherit(&mut new.options, &self.queues[queue].settings, &inheritance::ALL);
        let requested_at = self.requested_at(&new);
        let due = new.run_at_ms.unwrap_or(requested_at + new.delay_ms);
        let state = if due <= self.now { StateName::Ready } else { StateName::Scheduled };
        let ttl_ms = new.options.ttl_ms;
        let locks = BTreeSet::from_iter(new.options.locks).into_iter().collect();
        TaskRow {
            id: self.last_task,
            queue: self.queues[queue].number,
            state: state.into(),
            priority: new.priority,
            payload_bytes: new.payload.len() as u64,
            payload_is_bytes: new.payload_is_bytes,
            enqueued_at_ms: self.now,
            index: self.index,
            run_at_ms: (due != self.now).then_some(due),
            options: TaskOptions { locks, ..new.options },
            requirements: new.requirements,
            ttl_ends_at_ms: ttl_ms.map(|ttl| due.max(requested_at) + ttl),
            ..TaskRow::default()
        }
    }
}
