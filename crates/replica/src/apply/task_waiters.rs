//! Requests on this node that wait for a task to finish or to change. The apply thread wakes them.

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
    tasks: Mutex<Senders>,
}

type Senders = BTreeMap<(TaskId, Until), watch::Sender<()>>;

/// The changes of a task that wake a waiter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Until {
    /// It is finished, deleted or a dead letter.
    End,
    Change,
}

/// Waits for changes of a task.
pub struct TaskWaiter {
    waiters: TaskWaiters,
    key: (TaskId, Until),
    woken: watch::Receiver<()>,
}

impl TaskWaiters {
    /// Adds a waiter. Returns `None` if there are [`WAITERS_MAX`] already.
    fn add(&self, task: TaskId, until: Until) -> Option<TaskWaiter> {
        if self.0.count.fetch_add(1, Ordering::SeqCst) >= WAITERS_MAX {
            self.0.count.fetch_sub(1, Ordering::SeqCst);
            return None;
        }
        let mut tasks = self.tasks();
        let woken = tasks.entry((task, until)).or_insert_with(|| watch::channel(()).0).subscribe();
        drop(tasks);
        Some(TaskWaiter { waiters: self.clone(), key: (task, until), woken })
    }

    pub(crate) fn wake(&self, changes: &[Change]) {
        if self.0.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let tasks = self.tasks();
        for (id, row) in changes.iter().filter_map(Change::task) {
            let first =
                if row.is_none_or(TaskRow::has_outcome) { Until::End } else { Until::Change };
            let waiters = tasks.range((id, first)..).take_while(|(key, _)| key.0 == id);
            waiters.for_each(|(_, waiters)| waiters.send_replace(()));
        }
    }

    /// Wakes all waiters after a snapshot has replaced the state.
    pub(crate) fn wake_all(&self) {
        self.tasks().values().for_each(|waiters| waiters.send_replace(()));
    }

    fn tasks(&self) -> MutexGuard<'_, Senders> {
        self.0.tasks.lock().expect("nothing panics while holding the lock")
    }
}

impl TaskWaiter {
    /// Returns immediately if the change has happened since the waiter was created or since the last
    /// call. May return early after a snapshot was installed. Cancel-safe.
    pub async fn woken(&mut self) {
        // Cannot fail, because the sender exists as long as there is a receiver.
        let _ = self.woken.changed().await;
    }
}

impl Drop for TaskWaiter {
    fn drop(&mut self) {
        let mut tasks = self.waiters.tasks();
        if tasks.get(&self.key).is_some_and(|waiters| waiters.receiver_count() == 1) {
            tasks.remove(&self.key);
        }
        drop(tasks);
        self.waiters.0.count.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Replica {
    /// Starts waiting for a task. Read the task afterwards, and again whenever
    /// [`TaskWaiter::woken`] returns. Returns `None` if there are too many waiters.
    pub fn wait_for_task(&self, task: TaskId, until: Until) -> Option<TaskWaiter> {
        self.inner.applier.task_waiters().add(task, until)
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
        let add = |id| waiters.add(TaskId::new(id), Until::End).expect("below the limit");
        let (mut first, mut second, mut other) = (add(1), add(1), add(2));
        let mut watcher = waiters.add(TaskId::new(1), Until::Change).expect("below the limit");
        waiters.wake(&[put(1, StateName::Leased), put(3, StateName::Dead)]);
        watcher.woken().await;
        assert_eq!(first.woken().now_or_never(), None);
        waiters.wake(&[put(1, StateName::Succeeded)]);
        first.woken().await;
        second.woken().await;
        assert_eq!(other.woken().now_or_never(), None);
        waiters.wake(&[Change::DeleteTask(TaskId::new(2))]);
        other.woken().await;
        waiters.wake_all();
        first.woken().await;
    }

    #[test]
    fn dropped_waiters_are_removed() {
        let waiters = TaskWaiters::default();
        let add = |id| waiters.add(TaskId::new(id), Until::End).expect("below the limit");
        let (first, second) = (add(1), add(1));
        drop(first);
        assert_eq!(waiters.tasks().len(), 1);
        drop(second);
        assert!(waiters.tasks().is_empty());
        let all: Vec<_> = (0..WAITERS_MAX as u64).map(add).collect();
        assert!(waiters.add(TaskId::new(1), Until::End).is_none());
        drop(all);
        assert!(waiters.add(TaskId::new(1), Until::End).is_some());
    }
}
