//! Requests on this node that wait for a task to finish. The apply thread wakes them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use ferry_core::Change;
use ferry_core::row::TaskRow;
use ferry_types::TaskId;
use ferry_types::limits::WAITERS_MAX;
use tokio::sync::watch;

use crate::Replica;

/// The waiters of this node, grouped by task.
#[derive(Clone, Default)]
pub(crate) struct TaskWaiters(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Number of waiters. While it is zero, the apply thread skips the lock.
    count: AtomicUsize,
    tasks: Mutex<BTreeMap<TaskId, watch::Sender<()>>>,
}

/// Waits until a task is finished or deleted.
pub struct TaskWaiter {
    waiters: TaskWaiters,
    task: TaskId,
    woken: watch::Receiver<()>,
}

impl TaskWaiters {
    /// Adds a waiter. Returns `None` if there are [`WAITERS_MAX`] already.
    fn add(&self, task: TaskId) -> Option<TaskWaiter> {
        if self.0.count.fetch_add(1, Ordering::SeqCst) >= WAITERS_MAX {
            self.0.count.fetch_sub(1, Ordering::SeqCst);
            return None;
        }
        let mut tasks = self.tasks();
        let woken = tasks.entry(task).or_insert_with(|| watch::channel(()).0).subscribe();
        drop(tasks);
        Some(TaskWaiter { waiters: self.clone(), task, woken })
    }

    /// Wakes the waiters of tasks that are finished, deleted or dead letters.
    pub(crate) fn wake(&self, changes: &[Change]) {
        if self.0.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let ended = |change: &Change| {
            let (id, row) = change.task()?;
            row.is_none_or(TaskRow::has_outcome).then_some(id)
        };
        let tasks = self.tasks();
        for waiters in changes.iter().filter_map(ended).filter_map(|id| tasks.get(&id)) {
            waiters.send_replace(());
        }
    }

    /// Wakes all waiters after a snapshot has replaced the state.
    pub(crate) fn wake_all(&self) {
        self.tasks().values().for_each(|waiters| waiters.send_replace(()));
    }

    fn tasks(&self) -> MutexGuard<'_, BTreeMap<TaskId, watch::Sender<()>>> {
        self.0.tasks.lock().expect("nothing panics while holding the lock")
    }
}

impl TaskWaiter {
    /// Waits until the task finishes or is deleted. Returns immediately if this has happened since
    /// the waiter was created or since the last call. May return early after a snapshot was
    /// installed. Cancel-safe.
    pub async fn ended(&mut self) {
        // Cannot fail, because the sender exists as long as there is a receiver.
        let _ = self.woken.changed().await;
    }
}

impl Drop for TaskWaiter {
    fn drop(&mut self) {
        let mut tasks = self.waiters.tasks();
        if tasks.get(&self.task).is_some_and(|waiters| waiters.receiver_count() == 1) {
            tasks.remove(&self.task);
        }
        drop(tasks);
        self.waiters.0.count.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Replica {
    /// Starts waiting for the end of a task. Read the task afterwards, and again whenever
    /// [`TaskWaiter::ended`] returns. Returns `None` if there are too many waiters.
    pub fn wait_for_task(&self, task: TaskId) -> Option<TaskWaiter> {
        self.inner.applier.task_waiters().add(task)
    }
}

#[cfg(test)]
mod tests {
    use ferry_core::StateName;
    use ferry_core::row::TaskRow;
    use futures::FutureExt;

    use super::*;

    fn put(id: u64, state: StateName) -> Change {
        Change::PutTask(TaskRow { id, state: state.into(), ..TaskRow::default() })
    }

    #[tokio::test]
    async fn the_end_of_a_task_wakes_only_its_waiters() {
        let waiters = TaskWaiters::default();
        let add = |id| waiters.add(TaskId::new(id)).expect("below the limit");
        let (mut first, mut second, mut other) = (add(1), add(1), add(2));
        waiters.wake(&[put(1, StateName::Leased), put(3, StateName::Dead)]);
        assert_eq!(first.ended().now_or_never(), None);
        waiters.wake(&[put(1, StateName::Succeeded)]);
        first.ended().await;
        second.ended().await;
        assert_eq!(other.ended().now_or_never(), None);
        waiters.wake(&[Change::DeleteTask(TaskId::new(2))]);
        other.ended().await;
        waiters.wake_all();
        first.ended().await;
    }

    #[test]
    fn dropped_waiters_are_removed() {
        let waiters = TaskWaiters::default();
        let add = |id| waiters.add(TaskId::new(id)).expect("below the limit");
        let (first, second) = (add(1), add(1));
        drop(first);
        assert_eq!(waiters.tasks().len(), 1);
        drop(second);
        assert!(waiters.tasks().is_empty());
        let all: Vec<_> = (0..WAITERS_MAX as u64).map(add).collect();
        assert!(waiters.add(TaskId::new(1)).is_none());
        drop(all);
        assert!(waiters.add(TaskId::new(1)).is_some());
    }
}
