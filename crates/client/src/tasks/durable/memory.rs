//! Keeps records and waits as a cluster does, for a capture. Its clock moves only by skipping ahead.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_api::{
    ChildrenRequest, NewRecord, OldRecords, RecordDocument, RecordKind, RecordList, SignalRequest,
    StartOver, TaskDocument, TaskState, Wake,
};
use ferry_types::limits::RECORDS_MAX;
use ferry_types::{IdempotencyKey, TaskId, Timestamp};
use serde_json::json;

use super::Sums;
use super::history::{REVIVED, stored};
use super::recorder::unrecordable;
use crate::tasks::capture::{Records, insert};
use crate::tasks::{TaskError, lock};
use crate::{Error, client};

/// It is locked after the tasks of its capture.
#[derive(Debug, Default)]
pub(in crate::tasks) struct Memory {
    records: BTreeMap<TaskId, Vec<RecordDocument>>,
    /// The number of each child among those of its parent.
    numbers: BTreeMap<TaskId, u32>,
    /// By parent and number, the summed children that have not ended, and the sums of the others.
    sums: BTreeMap<(TaskId, u32), (usize, Sums)>,
    signal_keys: BTreeMap<String, TaskId>,
    /// The number of failed attempts of each job that is retried.
    pub(in crate::tasks) failures: BTreeMap<TaskId, u32>,
    pub(in crate::tasks) now: Timestamp,
}

impl Memory {
    fn of(&self, task: TaskId) -> &[RecordDocument] {
        self.records.get(&task).map_or(&[], Vec::as_slice)
    }

    fn next_child(&self, parent: TaskId) -> u32 {
        self.of(parent).iter().filter_map(|it| it.count).sum()
    }

    fn push(&mut self, task: TaskId, kind: RecordKind, fill: impl FnOnce(&mut RecordDocument)) {
        let mut record = RecordDocument::default();
        (record.kind, record.at) = (kind, self.now);
        fill(&mut record);
        self.records.entry(task).or_default().push(record);
    }

    /// The limit of a cluster also ends a function that would sleep in a loop for ever.
    fn check_room(&self, task: TaskId) -> Result<(), TaskError> {
        match self.of(task).len() < RECORDS_MAX as usize {
            true => Ok(()),
            false => Err(unrecordable(format!("a task can have {RECORDS_MAX} records"))),
        }
    }

    /// Returns the time at which a waiting job goes on, unless more records arrive.
    fn end_of_wait(&self, job: &TaskDocument) -> Option<Timestamp> {
        let wake = job.wake?;
        let has = |kind, total: Option<u32>| {
            let count = self.of(job.id).iter().filter(|it| it.kind == kind).count();
            total.is_some_and(|total| count >= total as usize)
        };
        let is_woken =
            has(RecordKind::Signal, wake.signals) || has(RecordKind::Outcome, wake.outcomes);
        if is_woken { Some(self.now) } else { job.run_at }
    }

    /// Reports the end of a job to its parent, if it has one.
    pub(in crate::tasks) fn report(&mut self, mut job: TaskDocument) {
        let Some((parent, number)) = job.parent.zip(self.numbers.remove(&job.id)) else { return };
        if let Some((left, sums)) = self.sums.get_mut(&(parent, number)) {
            *if job.state == TaskState::Succeeded {
                &mut sums.succeeded
            } else {
                &mut sums.failed
            } += 1;
            *left -= 1;
            if *left > 0 {
                return;
            }
            (job.state, job.result, job.last_error) =
                (TaskState::Succeeded, Some(client::json(sums)), None);
            job.id = TaskId::new(0);
        }
        self.push(parent, RecordKind::Outcome, |it| {
            (it.child, it.task, it.state) = (Some(number), Some(job.id), Some(job.state));
            (it.value, it.error) = (job.result, job.last_error);
        });
    }
}

impl Records {
    pub(super) fn list(&self, task: TaskId) -> RecordList {
        let (memory, mut list) = (lock(&self.memory), RecordList::default());
        (list.records, list.now) = (memory.of(task).to_vec(), memory.now);
        list
    }

    pub(super) fn append(&self, task: TaskId, record: NewRecord) -> Result<(), TaskError> {
        let mut memory = lock(&self.memory);
        memory.check_room(task)?;
        let record = stored(record, memory.now);
        memory.records.entry(task).or_default().push(record);
        Ok(())
    }

    /// Returns false if the job is not dead. A child reports to its parent again.
    pub(in crate::tasks) fn retry_with(
        &self,
        task: TaskId,
        choice: Option<OldRecords>,
    ) -> Result<bool, Error> {
        let job = lock(&self.tasks)
            .get(&task)
            .filter(|it| it.state == TaskState::Dead)
            .map(|it| (it.on_failure, it.undo));
        let Some((has_handler, undoes)) = job else { return Ok(false) };
        let has_steps = lock(&self.memory).of(task).iter().any(|it| it.step().is_some());
        if choice == Some(OldRecords::Discard) {
            lock(&self.memory)
                .records
                .entry(task)
                .or_default()
                .retain(|it| it.kind == RecordKind::Signal);
            lock(&self.tasks)
                .entry(task)
                .and_modify(|it| it.enqueued_at = it.enqueued_at + Duration::from_millis(1));
        } else if undoes || has_handler && has_steps && choice.is_none() {
            let reason = "its failure handler may have undone its steps; use `retry_with`";
            return Err(Error::Invalid(format!("{task} cannot continue: {reason}")));
        }
        Ok(self.retry(task))
    }

    fn retry(&self, task: TaskId) -> bool {
        let (mut tasks, mut memory) = (lock(&self.tasks), lock(&self.memory));
        let Some(job) = tasks.get_mut(&task).filter(|it| it.state == TaskState::Dead) else {
            return false;
        };
        job.state = TaskState::Ready;
        if let Some(parent) = job.parent
            && let Some(outcome) = memory.of(parent).iter().rfind(|it| it.task == Some(task))
        {
            let value = client::json(&json!({"positions": [], "child": outcome.child}));
            let number = memory.next_child(parent);
            memory.numbers.insert(task, number);
            memory.push(parent, RecordKind::Children, |it| {
                (it.name, it.value, it.child, it.count) =
                    (REVIVED.into(), Some(value), Some(number), Some(1));
            });
        }
        true
    }

    /// Retries a child for its parent, which replaces one with a failure task.
    pub(super) fn revive(&self, child: TaskId) {
        if let Some(job) = lock(&self.tasks)
            .get_mut(&child)
            .filter(|it| (it.on_failure || it.undo) && it.state == TaskState::Dead)
        {
            job.state = TaskState::Cancelled;
        }
        self.retry(child);
    }

    pub(super) fn skip(&self, time: Duration) {
        let mut memory = lock(&self.memory);
        memory.now = memory.now + time;
    }

    pub(in crate::tasks) fn start_over(&self, task: TaskId, request: StartOver) {
        let (mut tasks, mut memory) = (lock(&self.tasks), lock(&self.memory));
        memory.numbers.retain(|child, _| tasks[child].parent != Some(task));
        memory.failures.remove(&task);
        memory.sums.retain(|(parent, _), _| *parent != task);
        let records = memory.records.remove(&task).unwrap_or_default();
        let signals = records.into_iter().filter(|it| it.kind == RecordKind::Signal).zip(0..);
        let unused = signals.filter(|it| !request.taken.contains(&it.1)).map(|it| it.0);
        memory.records.insert(task, unused.collect());
        if let Some(job) = tasks.get_mut(&task) {
            (job.state, job.payload) = (TaskState::Ready, Some(request.payload));
            job.enqueued_at = job.enqueued_at + Duration::from_millis(1);
        }
    }

    pub(super) fn adopt(&self, parent: TaskId, request: ChildrenRequest) -> Result<(), TaskError> {
        let (mut tasks, mut memory) = (lock(&self.tasks), lock(&self.memory));
        memory.check_room(parent)?;
        let (first, summed) = (memory.next_child(parent), request.summed);
        memory
            .sums
            .extend(summed.then(|| ((parent, first), (request.tasks.len(), Sums::default()))));
        memory.push(parent, RecordKind::Children, |it| {
            (it.name, it.occurrence, it.value) = (request.name, request.occurrence, request.value);
            (it.child, it.count) =
                (Some(first), Some(if summed { 1 } else { request.tasks.len() as u32 }));
        });
        for (task, number) in request.tasks.into_iter().zip(first..) {
            let child = insert(&mut tasks, &request.queue, task);
            child.parent = Some(parent);
            memory.numbers.insert(child.id, if summed { first } else { number });
        }
        Ok(())
    }

    /// Returns false if no job that can get a signal matches, and `None` if another has had the key.
    pub(super) fn signal(
        &self,
        signal: SignalRequest,
        key: Option<&IdempotencyKey>,
        matches: impl Fn(&TaskDocument) -> bool,
    ) -> Option<bool> {
        let tasks = lock(&self.tasks);
        let mut memory = lock(&self.memory);
        if let Some(first) = key.and_then(|it| memory.signal_keys.get(it.as_str())) {
            return tasks.get(first).is_none_or(matches).then_some(true);
        }
        let found = tasks.values().find(|job| {
            let is_undone = job.undo && job.state == TaskState::Dead;
            !is_undone
                && !matches!(job.state, TaskState::Succeeded | TaskState::Cancelled)
                && matches(job)
        });
        let Some(job) = found else { return Some(false) };
        memory.signal_keys.extend(key.map(|it| (it.as_str().into(), job.id)));
        memory.push(job.id, RecordKind::Signal, |it| {
            (it.name, it.value) = (signal.name, signal.value)
        });
        Some(true)
    }

    pub(in crate::tasks) fn suspend(&self, task: TaskId, timeout: Option<Duration>, wake: Wake) {
        if let Some(job) = lock(&self.tasks).get_mut(&task) {
            (job.state, job.wake) = (TaskState::Scheduled, Some(wake));
            job.run_at = timeout.map(|it| lock(&self.memory).now + it);
        }
    }

    /// Skips to the next end of a wait, if there is one, and makes its job ready.
    pub(in crate::tasks) fn wake_next(&self) {
        let (mut tasks, mut memory) = (lock(&self.tasks), lock(&self.memory));
        let waits = tasks.values_mut().filter_map(|job| Some((memory.end_of_wait(job)?, job)));
        if let Some((end, job)) = waits.min_by_key(|it| it.0) {
            (memory.now, job.state, job.wake) = (end, TaskState::Ready, None);
        }
    }
}
