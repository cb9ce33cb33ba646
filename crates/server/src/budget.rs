//! Divides the free disk space and memory of the voters among requests.
//!
//! The space below `disk_free_min_bytes` and `memory_free_min_bytes` is the reserve. New tasks get
//! none of it. Work that ends a shortage gets a part, and the rest remains for deletions and for the
//! node itself. Memory that accepted tasks may still take never counts as free.

use ferry_core::command::{Load, RoomWait, TableLimits};
use ferry_core::{Machine, TableRows};
use ferry_replica::{Resource, Shortage, Space};
use ferry_types::NodeId;

mod cost;

use cost::Borrower;
pub(crate) use cost::Cost;

/// A written byte is in the log, in a table, and for a while in the output of a compaction.
const COPIES: u64 = 3;

/// Borrowed memory counts this many times until it is measured, so that it never exceeds its share.
const BORROWED_FACTOR: u64 = 4;
/// One step of a bulk retry reserves as much memory as this many new tasks.
const RETRY_STEP_TASKS: u64 = 250;
/// A shortage of memory evicts this many rows of a table at a time, and leaves those of `TABLES_MIN`.
const EVICTED_ROWS: u64 = 2_500;
const TABLES_MIN: TableLimits = TableLimits {
    finished_tasks_max: 10_000,
    idempotency_keys_max: 20_000,
    table_bytes_max: 8 << 20,
    events_max: u64::MAX,
};

/// The kind of data that a command adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    Tasks,
    /// Children, successors and retries of dead tasks, without which accepted work cannot end.
    FollowUp,
    /// It takes no memory.
    LargeSignal,
    /// Large results, errors or reports.
    Results,
    /// Signals, large settings, or new versions of many tasks.
    Change,
    /// Only its log entry and a small row.
    Nothing,
}

/// The node that lacks the space for a request.
pub(crate) type Refusal = (NodeId, Shortage);

#[derive(Default)]
pub(crate) struct Budget {
    /// This node and, on the leader, the other voters that answer.
    nodes: Vec<(NodeId, Space)>,
    voters: usize,
    /// Commands that were admitted, and may be missing from the measurements.
    earlier: Cost,
    /// Commands that were admitted after the measurements.
    recent: Cost,
    /// True if results have arrived while half of the reserve was used. Workers without results
    /// only free space, so they may go on.
    results_use_reserve: bool,
    /// The load when half of the reserve of memory was gone, and what it has grown by since.
    load_before_borrowing: Option<Load>,
    borrowed: Load,
}

impl Budget {
    /// Takes new measurements. `waiting_bytes` are proposed, but not written yet.
    pub(crate) fn update(
        &mut self,
        nodes: Vec<(NodeId, Space)>,
        voters: usize,
        waiting_bytes: u64,
    ) {
        (self.nodes, self.voters) = (nodes, voters);
        self.earlier = std::mem::take(&mut self.recent);
        self.earlier.bytes = self.earlier.bytes.max(waiting_bytes);
        self.results_use_reserve &= self.disk_below(3, Cost::default()).is_some();
    }

    /// Takes the load that belongs to the last measurements. Returns the load before borrowing, which
    /// the leader stores if it differs from the `stored` one.
    pub(crate) fn update_load(
        &mut self,
        load: Load,
        stored: Option<Load>,
        leads: bool,
    ) -> Option<Load> {
        let mut memories = self.nodes.iter().filter_map(|(_, it)| it.memory);
        let borrows = memories.any(|it| it.free_bytes < it.reserve_bytes() / 2);
        self.load_before_borrowing = match leads {
            true => borrows.then(|| stored.or(self.load_before_borrowing).unwrap_or(load)),
            false => stored,
        };
        let before = self.load_before_borrowing.unwrap_or(load);
        self.borrowed = Load {
            tasks: load.tasks.saturating_sub(before.tasks),
            growth_bytes: load.growth_bytes.saturating_sub(before.growth_bytes),
        };
        self.load_before_borrowing
    }

    /// Returns true if requests may have taken a good part of the space that was measured.
    pub(crate) fn is_outdated(&self) -> bool {
        self.levels().any(|(_, level)| {
            self.taken(level, Cost::default())
                > level.free_bytes.saturating_sub(level.free_min_bytes) / 16
        })
    }

    /// Returns a node that is short of disk space or memory.
    pub(crate) fn shortage(&self) -> Option<Refusal> {
        self.nodes.iter().find_map(|(node, space)| Some((*node, space.shortage?)))
    }

    pub(crate) fn admit(&mut self, demand: Demand, cost: Cost) -> Result<(), Refusal> {
        if demand == Demand::Results {
            self.results_use_reserve |= self.disk_below(2, cost).is_some();
        }
        // The estimate is too high on purpose, so new tasks get some leeway.
        let is_short =
            |(_, it): &Refusal| it.free_bytes < it.free_min_bytes - it.reserve_bytes() / 4;
        let refusal = match demand {
            Demand::Tasks => self
                .shortage()
                .or_else(|| self.levels().map(|it| self.after(it, cost)).find(is_short)),
            Demand::FollowUp => self.refusal_of_follow_up(cost),
            Demand::LargeSignal => self.disk_below(2, cost),
            Demand::Results | Demand::Change => self.disk_below(1, cost),
            Demand::Nothing => None,
        };
        refusal.map_or(Ok(()), Err)?;
        self.recent.bytes += cost.bytes;
        let is_retry = demand == Demand::FollowUp && cost.tasks == 0;
        self.recent.tasks += if is_retry { RETRY_STEP_TASKS } else { cost.tasks };
        Ok(())
    }

    /// Returns true if refused tasks fit with a margin, so that their parents do not try in vain.
    pub(crate) fn has_room_again(&self, machine: &Machine, room: RoomWait) -> bool {
        let mut borrower = Borrower::new(machine, room);
        let mut tasks = 250 >> room.ancestors.min(7);
        if let Borrower::Stage { spared, .. } = &mut borrower {
            (tasks, *spared) = (room.tasks, *spared + *spared / 4);
        }
        self.refusal_of_follow_up(Cost { bytes: 1 << 20, tasks, borrower }).is_none()
    }

    /// They stop before leases do, so that the accepted children can run.
    fn refusal_of_follow_up(&self, cost: Cost) -> Option<Refusal> {
        self.disk_below(2, cost)
            .or_else(|| self.below(self.levels(), 2, cost).filter(|_| !self.may_borrow(cost)))
    }

    /// Leases stop before results do, so that running tasks can finish.
    pub(crate) fn pause_of_leases(&self) -> Option<Refusal> {
        self.disk_below(if self.results_use_reserve { 3 } else { 1 }, Cost::default())
    }

    /// Lowers the limits of tables while a voter has little unused memory. Finished tasks go before
    /// new tasks are refused. Stored responses, on which G5 depends, go only if the node is in danger.
    pub(crate) fn table_limits(&self, mut limits: TableLimits, rows: TableRows) -> TableLimits {
        let is_below = |level: fn(Shortage) -> u64| {
            self.nodes
                .iter()
                .any(|(_, it)| it.memory.is_some_and(|min| it.unused_memory_bytes < level(min)))
        };
        let lower = |limit: &mut u64, rows: u64, min: u64| {
            *limit = rows.saturating_sub(EVICTED_ROWS).max(min).min(*limit);
        };
        if is_below(|it| it.free_min_bytes + it.reserve_bytes() / 8) {
            lower(
                &mut limits.finished_tasks_max,
                rows.finished_tasks,
                TABLES_MIN.finished_tasks_max,
            );
        }
        if is_below(|it| it.reserve_bytes() / 2) {
            lower(&mut limits.idempotency_keys_max, rows.replies, TABLES_MIN.idempotency_keys_max);
            lower(&mut limits.table_bytes_max, 0, TABLES_MIN.table_bytes_max);
        }
        limits
    }

    /// Returns true if work may take memory that is reserved for other tasks. These may be its parents,
    /// or due in a month, so waiting for them could take forever. Children can borrow a quarter of
    /// the reserve, and stages an eighth. Each leaves a part to the next, whose end frees memory.
    fn may_borrow(&self, cost: Cost) -> bool {
        // New tasks depend only on the count, which no retry, death, move or setting raises much.
        let counted = self.borrowed.tasks * Load::TASK_BYTES;
        self.nodes.iter().all(|(_, space)| {
            space.memory.is_none_or(|memory| {
                let quarter = memory.reserve_bytes() / 4;
                let mut taken = BORROWED_FACTOR * self.taken(memory, cost);
                let (share, borrowed, left) = match cost.borrower {
                    Borrower::Retry => (quarter, self.borrowed.growth_bytes, quarter * 3 / 4),
                    Borrower::Parent { ancestors } => {
                        let [ancestors, last] = [ancestors, RoomWait::ANCESTORS_MAX].map(u64::from);
                        // The first generations get the most, and the last ones still room for a task.
                        let left = quarter * 7 / 8 / (2 + ancestors);
                        (quarter, counted, left + quarter / 16 * (last - ancestors) / last)
                    }
                    Borrower::Stage { depth, spared, all_debts } => {
                        // Debts are never out of date, so the tasks of this command count once.
                        taken -= (BORROWED_FACTOR - 1) * cost.tasks * Load::TASK_BYTES;
                        // Failure tasks, and successors below format level 4, are nobody's debt.
                        let owed = all_debts * Load::TASK_BYTES + counted.saturating_sub(quarter);
                        let left = quarter / 2 / (2 + u64::from(depth));
                        (quarter / 2, owed, left + spared * Load::TASK_BYTES)
                    }
                };
                borrowed + taken + left <= share
                    && space.unused_memory_bytes >= quarter / 2 + taken + left
            })
        })
    }

    fn disk_below(&self, quarters: u64, cost: Cost) -> Option<Refusal> {
        self.below(self.disks(), quarters, cost)
    }

    /// Returns a node that would keep less than these quarters of a reserve.
    fn below(
        &self,
        levels: impl Iterator<Item = Refusal>,
        quarters: u64,
        cost: Cost,
    ) -> Option<Refusal> {
        // Only foreign files take that much. Like any failed minority, such nodes stop no work (G9).
        let has_failed = |(_, it): &Refusal| it.resource() == Resource::Disk && it.is_exhausted();
        let has_majority =
            2 * (self.nodes.len() - self.disks().filter(has_failed).count()) > self.voters;
        let counted = levels.filter(|it| !(has_majority && has_failed(it)));
        counted
            .map(|it| self.after(it, cost))
            .find(|(_, level)| level.free_bytes < level.reserve_bytes() / 4 * quarters)
    }

    fn disks(&self) -> impl Iterator<Item = Refusal> {
        self.nodes.iter().filter_map(|(node, space)| Some((*node, space.disk?)))
    }

    /// Returns the free part of each disk and memory.
    fn levels(&self) -> impl Iterator<Item = Refusal> {
        self.disks().chain(self.nodes.iter().filter_map(|(node, it)| Some((*node, it.memory?))))
    }

    fn after(&self, (node, level): Refusal, cost: Cost) -> Refusal {
        let free_bytes = level.free_bytes.saturating_sub(self.taken(level, cost));
        (node, Shortage { free_bytes, ..level })
    }

    fn taken(&self, level: Shortage, cost: Cost) -> u64 {
        let Self { earlier, recent, .. } = self;
        match level.resource() {
            Resource::Disk => COPIES * (earlier.bytes + recent.bytes + cost.bytes),
            Resource::Memory => Load::TASK_BYTES * (earlier.tasks + recent.tasks + cost.tasks),
        }
    }
}

#[cfg(test)]
mod tests;
