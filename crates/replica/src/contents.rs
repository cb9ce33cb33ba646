//! Reads the rows that are only on disk. A failed read stops the node.

use bytes::Bytes;
use ferry_core::row::{AuditRow, ErrorKey, EventRow, OutputRow, ReportRow, TaskRow};
use ferry_store::StoreError;
use ferry_types::{LogIndex, TaskId};

use crate::Replica;

impl Replica {
    /// Returns the payload of each task, in the order of `tasks`; `None` if the task has been
    /// deleted. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn payloads(&self, tasks: &[TaskId]) -> Result<Vec<Option<Bytes>>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.payloads(tasks))
    }

    /// Returns the result of a task, if it has one. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn result(&self, task: TaskId) -> Result<Option<Bytes>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.result(task))
    }

    /// Returns the report in a slot of a task, if there is one. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn report(&self, task: TaskId, slot: Option<u32>) -> Result<Option<ReportRow>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.report(task, slot))
    }

    /// Returns the first `count` records of a task, unless it was removed. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn records(
        &self,
        task: TaskId,
        span: ferry_core::row::RecordSpan,
    ) -> Result<Option<Vec<ferry_core::command::Record>>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.records(task, span))
    }

    /// Returns the rows in some slots of a task's output. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn output(&self, task: TaskId, slots: &[u32]) -> Result<Vec<OutputRow>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.output(task, slots))
    }

    /// Returns the events of the entries after `after`, in order and with real times. Stops when
    /// their total size exceeds `bytes_max`, but returns at least one row if there is any. Reads from
    /// disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn events(&self, after: LogIndex, bytes_max: usize) -> Result<Vec<EventRow>, StoreError> {
        let (mut rows, offset) = (
            self.inner.fail_stop.check_read(self.inner.state.events(after, bytes_max))?,
            self.time_offset(),
        );
        for row in &mut rows {
            row.at_ms = offset.real_of_millis(row.at_ms).as_millis();
        }
        Ok(rows)
    }

    /// Returns up to `limit` rows of the audit log with numbers below `before`, newest first. Reads
    /// from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn audit(&self, before: u64, limit: usize) -> Result<Vec<AuditRow>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.audit(before, limit))
    }

    /// Reads spilled errors into their fields. May block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn read_errors<'a>(
        &self,
        errors: impl IntoIterator<Item = (ErrorKey, &'a mut Option<String>)>,
    ) -> Result<(), StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.read_errors(errors))
    }

    /// Returns a task with its whole history, unless it was removed. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn task_with_history(&self, task: TaskId) -> Result<Option<TaskRow>, StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.task_with_history(task))
    }
}
