//! Divides the free disk space and the memory of the voters among requests.
//!
//! The disk space below `disk_free_min_bytes` is the reserve. New tasks get none of it. Work that ends
//! a shortage gets a part, and the rest remains for deletions and for the node itself.

pub(crate) mod lines;
mod quota;

use std::collections::HashMap;

use ferry_core::{Command, Usage};
use ferry_replica::{Shortage, Space};
use ferry_types::{LeaseId, NodeId};

pub(crate) use quota::{Job, headroom};

/// A written byte is in the log, in a table, and for a while in the output of a compaction.
const COPIES: u64 = 3;

/// The size of commands, and the memory that their new tasks reserve.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    bytes: u64,
    memory: u64,
}

impl Cost {
    pub(crate) fn of(command: &Command) -> Self {
        let memory = command.new_tasks().map(|task| task.reserved_bytes()).sum();
        Self { bytes: command.encoded_len() as u64, memory }
    }
}

/// The kind of data that a command adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    Tasks,
    /// Children, successors and retries of dead tasks, without which accepted work cannot end.
    FollowUp,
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
    usage: Usage,
    /// Commands that were admitted, and may be missing from the measurements.
    earlier: Cost,
    /// Commands that were admitted after the measurements.
    recent: Cost,
    /// True if results have arrived while half of the reserve was used. Workers without results
    /// only free space, so they may go on.
    results_use_reserve: bool,
    /// The room that is left to each attempt that has added successors, and its sum.
    promises: HashMap<LeaseId, u64>,
    promised: u64,
}

impl Budget {
    /// Takes new measurements. `waiting_bytes` are proposed, but not written yet.
    pub(crate) fn update(
        &mut self,
        nodes: Vec<(NodeId, Space)>,
        voters: usize,
        usage: Usage,
        waiting_bytes: u64,
    ) {
        (self.nodes, self.voters, self.usage) = (nodes, voters, usage);
        self.earlier = std::mem::take(&mut self.recent);
        self.earlier.bytes = self.earlier.bytes.max(waiting_bytes);
        self.results_use_reserve &= self.disk_below(3, Cost::default()).is_some();
    }

    /// Returns true if requests may have taken a good part of the space that was measured.
    pub(crate) fn is_outdated(&self) -> bool {
        let (disk, memory) = self.taken(Cost::default());
        self.nodes.iter().flat_map(|(_, it)| [(it.disk, disk), (it.memory, memory)]).any(
            |(level, taken)| {
                level.is_some_and(|it| taken > it.free_bytes.saturating_sub(it.free_min_bytes) / 16)
            },
        )
    }

    /// Returns a node that is short of disk space or memory.
    pub(crate) fn shortage(&self) -> Option<Refusal> {
        self.nodes.iter().find_map(|(node, space)| Some((*node, space.shortage?)))
    }

    /// Returns the generation of the new tasks. `job` is the running task that adds them.
    pub(crate) fn admit(
        &mut self,
        demand: Demand,
        mut cost: Cost,
        job: Option<Job>,
    ) -> Result<u32, Refusal> {
        if demand == Demand::Results {
            self.results_use_reserve |= self.disk_below(2, cost).is_some();
        }
        // The estimate is too high on purpose, so new tasks get some leeway.
        let is_short =
            |(_, it): &Refusal| it.free_bytes < it.free_min_bytes - it.reserve_bytes() / 4;
        let refusal = match demand {
            Demand::Tasks => (self.shortage().or_else(|| self.refusal_of_producer(cost)))
                .or_else(|| self.disks().map(|it| self.after(it, cost)).find(is_short)),
            // They stop before leases do, so that the accepted children can run.
            Demand::FollowUp | Demand::LargeSignal => self.disk_below(2, cost),
            Demand::Results | Demand::Change => self.disk_below(1, cost),
            Demand::Nothing => None,
        };
        refusal.map_or(Ok(()), Err)?;
        let generation = match job {
            Some(job) if cost.memory <= job.ended_bytes => {
                cost.memory = 0;
                job.generation
            }
            Some(Job { lease: Some(lease), generation, .. }) => {
                self.place_for(lease, generation, cost)?
            }
            Some(job) => self.place(job.generation, cost)?,
            None => 0,
        };
        self.recent.bytes += cost.bytes;
        self.recent.memory += cost.memory;
        Ok(generation)
    }

    /// Leases stop before results do, so that running tasks can finish.
    pub(crate) fn pause_of_leases(&self) -> Option<Refusal> {
        self.disk_below(if self.results_use_reserve { 3 } else { 1 }, Cost::default())
    }

    /// Returns true if a disk has less than twice its minimum, so that the archive must make room.
    pub(crate) fn has_full_disk(&self) -> bool {
        self.counted_disks().any(|(_, disk)| disk.free_bytes / 2 < disk.free_min_bytes)
    }

    /// Returns a node that would keep less than these quarters of its reserve.
    fn disk_below(&self, quarters: u64, cost: Cost) -> Option<Refusal> {
        self.counted_disks()
            .map(|it| self.after(it, cost))
            .find(|(_, level)| level.free_bytes < level.reserve_bytes() / 4 * quarters)
    }

    fn counted_disks(&self) -> impl Iterator<Item = Refusal> {
        // Only foreign files take that much. Like any failed minority, such nodes stop no work (G9).
        let has_failed = |(_, it): &Refusal| it.is_exhausted();
        let has_majority =
            2 * (self.nodes.len() - self.disks().filter(has_failed).count()) > self.voters;
        self.disks().filter(move |it| !(has_majority && has_failed(it)))
    }

    fn disks(&self) -> impl Iterator<Item = Refusal> {
        self.nodes.iter().filter_map(|(node, space)| Some((*node, space.disk?)))
    }

    fn after(&self, (node, disk): Refusal, cost: Cost) -> Refusal {
        (node, Shortage { free_bytes: disk.free_bytes.saturating_sub(self.taken(cost).0), ..disk })
    }

    /// Returns the disk space and the memory that the measurements may lack.
    const fn taken(&self, cost: Cost) -> (u64, u64) {
        let Self { earlier, recent, .. } = self;
        let bytes = earlier.bytes + recent.bytes + cost.bytes;
        (COPIES * bytes, earlier.memory + recent.memory + cost.memory)
    }
}

#[cfg(test)]
mod tests;
