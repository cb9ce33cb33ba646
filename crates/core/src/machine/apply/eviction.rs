//! Keeps tables within their limits (I8).

use ferry_types::TaskId;
use ferry_types::limits::{EVICTIONS_PER_INSERT_MAX, WORK_STEPS_MAX};

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::footprint::counted;
use crate::machine::tables::Namespace;
use crate::rejection::TableFull;
use crate::{Feature, Rejection};

/// Maximum number of rows that a part of an entry can evict.
const ROWS_MAX: usize = (WORK_STEPS_MAX / TASK_STEPS) as usize;

impl ApplyContext<'_> {
    /// Evicts rows of the API keys and queues that have the most, at the end of an entry. Replies
    /// come first, because only they add to the memory of a node.
    pub(crate) fn evict(&mut self) {
        if !self.machine.has(Feature::TableShares) {
            return;
        }
        self.begin_part();
        self.evict_replies(Namespace::Callers);
        self.evict_replies(Namespace::Forwarders);
        if !self.machine.has(Feature::KeptUniqueKeys) {
            self.evict_replies(Namespace::UniqueKeys);
        }
        if self.memory_retention_ms().is_none() {
            self.shrink_finished(Self::remove_task);
        }
    }

    /// Passes the oldest tasks of the queues that have the most to `remove`, while the table is too large.
    pub(super) fn shrink_finished(&mut self, remove: fn(&mut Self, TaskId)) {
        let (max, bytes_max) = (self.limits.finished_tasks_max, self.limits.table_bytes());
        loop {
            let finished = self.machine.tasks.finished();
            let (excess, owners) =
                (finished.excess(max, bytes_max, ROWS_MAX, |_| 1), finished.owners());
            if !self.remove_all(excess, owners, |context, (_, id)| remove(context, id)) {
                break;
            }
        }
    }

    fn evict_replies(&mut self, name: Namespace) {
        let (max, bytes_max) = (self.limits.idempotency_keys_max, self.limits.table_bytes());
        loop {
            let all = self.machine.idempotency.namespace(name);
            let (excess, owners) = (all.excess(max, bytes_max, ROWS_MAX), all.shares.owners());
            if !self.remove_all(excess, owners, |context, row| context.evict_reply(name, row)) {
                break;
            }
        }
    }

    /// Removes the rows that were chosen among those of `owners`. Returns false if there are none,
    /// or if the steps do not suffice.
    fn remove_all<Row>(
        &mut self,
        rows: Vec<Row>,
        owners: usize,
        remove: impl Fn(&mut Self, Row),
    ) -> bool {
        if rows.is_empty() {
            return false;
        }
        self.work.add(owners as u64);
        for row in rows {
            remove(self, row);
            if !self.has_steps_left() {
                return false;
            }
        }
        true
    }

    fn evict_reply(&mut self, name: Namespace, number: u64) {
        self.machine.idempotency.namespace_mut(name).remove(number);
        self.changes.idempotency.push(number);
        match name {
            Namespace::Callers | Namespace::Forwarders => self.machine.evicted_replies += 1,
            Namespace::UniqueKeys => self.machine.evicted_unique_keys += 1,
        }
        self.work.add(TASK_STEPS);
    }

    /// Rejects the change of a row from `old` to `new` bytes if it makes a table too large that
    /// evicts nothing.
    pub(crate) fn require_room(
        &self,
        table: &str,
        table_bytes: u64,
        old: u64,
        new: u64,
    ) -> Result<(), Rejection> {
        let (added, limit) = (counted(new).saturating_sub(counted(old)), self.limits.table_bytes());
        if added > 0 && table_bytes + added > limit && self.machine.has(Feature::TableShares) {
            return Err(Rejection::TableFull(TableFull { table: table.into(), limit }));
        }
        Ok(())
    }

    /// Without [`Feature::TableShares`], removes the oldest finished tasks after one has finished.
    pub(crate) fn evict_oldest_tasks(&mut self) {
        if self.machine.has(Feature::TableShares) {
            return;
        }
        for _ in 0..EVICTIONS_PER_INSERT_MAX {
            let finished = self.machine.tasks.finished();
            let is_over = finished.rows() > self.limits.finished_tasks_max;
            let Some((_, oldest)) = is_over.then(|| finished.oldest()).flatten() else { break };
            self.remove_task(oldest);
        }
    }

    /// Without [`Feature::TableShares`], removes the oldest replies after one was cached.
    pub(crate) fn evict_oldest_replies(&mut self, name: Namespace) {
        if self.machine.has(Feature::TableShares) {
            return;
        }
        for _ in 0..EVICTIONS_PER_INSERT_MAX {
            let namespace = self.machine.idempotency.namespace(name);
            let Some(oldest) = namespace.oldest_above(self.limits.idempotency_keys_max) else {
                break;
            };
            self.evict_reply(name, oldest);
        }
    }
}
