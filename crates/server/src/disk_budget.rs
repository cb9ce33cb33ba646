//! Divides the free disk space of the voters among requests.
//!
//! The space below `disk_free_min_bytes` is the reserve. New tasks get none of it, results get a
//! part, and the rest remains for deletions and for the work that frees their space.

use ferry_replica::{Shortage, Space};
use ferry_types::NodeId;

/// A written byte is in the log, in a table, and for a while in the output of a compaction.
const COPIES: u64 = 3;

/// The kind of data that a command adds to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    Tasks,
    /// Large results, errors or reports.
    Results,
    /// Large settings, or new versions of many tasks.
    Change,
    /// Only its log entry and a small row.
    Nothing,
}

/// The node that lacks the space for a request.
pub(crate) type Refusal = (NodeId, Shortage);

#[derive(Default)]
pub(crate) struct DiskBudget {
    /// This node and, on the leader, the other voters that answer.
    nodes: Vec<(NodeId, Space)>,
    voters: usize,
    /// Bytes that were admitted, and may be missing from the measurements.
    earlier_bytes: u64,
    /// Bytes that were admitted after the measurements.
    recent_bytes: u64,
    /// True if results have arrived while half of the reserve was used. Workers without results
    /// only free space, so they may go on.
    results_use_reserve: bool,
}

impl DiskBudget {
    /// Takes new measurements. `waiting_bytes` are proposed, but not written yet.
    pub(crate) fn update(
        &mut self,
        nodes: Vec<(NodeId, Space)>,
        voters: usize,
        waiting_bytes: u64,
    ) {
        (self.nodes, self.voters) = (nodes, voters);
        self.earlier_bytes = std::mem::take(&mut self.recent_bytes).max(waiting_bytes);
        self.results_use_reserve &= self.below_quarters(3, 0).is_some();
    }

    /// Returns true if requests may have taken a good part of the space that was measured.
    pub(crate) fn is_outdated(&self) -> bool {
        let taken = COPIES * (self.earlier_bytes + self.recent_bytes);
        self.disks()
            .any(|(_, disk)| taken > disk.free_bytes.saturating_sub(disk.free_min_bytes) / 16)
    }

    /// Returns a node that is short of disk space or memory.
    pub(crate) fn shortage(&self) -> Option<Refusal> {
        self.nodes.iter().find_map(|(node, space)| Some((*node, space.shortage?)))
    }

    pub(crate) fn admit(&mut self, demand: Demand, bytes: u64) -> Result<(), Refusal> {
        if demand == Demand::Results {
            self.results_use_reserve |= self.below_quarters(2, bytes).is_some();
        }
        // The estimate is too high on purpose, so new tasks get some leeway.
        let is_short =
            |(_, disk): &Refusal| disk.free_bytes < disk.free_min_bytes - disk.reserve_bytes() / 4;
        let refusal = match demand {
            Demand::Tasks => self
                .shortage()
                .or_else(|| self.disks().map(|it| self.after(it, bytes)).find(is_short)),
            Demand::Results | Demand::Change => self.below_quarters(1, bytes),
            Demand::Nothing => None,
        };
        refusal.map_or(Ok(()), Err).map(|()| self.recent_bytes += bytes)
    }

    /// Leases stop before results do, so that running tasks can finish.
    pub(crate) fn pause_of_leases(&self) -> Option<Refusal> {
        self.below_quarters(if self.results_use_reserve { 3 } else { 1 }, 0)
    }

    /// Returns a node that would keep less than these quarters of its reserve.
    fn below_quarters(&self, quarters: u64, bytes: u64) -> Option<Refusal> {
        // Only foreign files take that much. Like any failed minority, such nodes stop no work (G9).
        let has_failed = |(_, disk): &Refusal| disk.is_exhausted();
        let has_majority =
            2 * (self.nodes.len() - self.disks().filter(has_failed).count()) > self.voters;
        let counted = self.disks().filter(|it| !(has_majority && has_failed(it)));
        counted
            .map(|it| self.after(it, bytes))
            .find(|(_, disk)| disk.free_bytes < disk.reserve_bytes() / 4 * quarters)
    }

    fn disks(&self) -> impl Iterator<Item = Refusal> {
        self.nodes.iter().filter_map(|(node, space)| Some((*node, space.disk?)))
    }

    fn after(&self, (node, disk): Refusal, bytes: u64) -> Refusal {
        let taken = COPIES * (self.earlier_bytes + self.recent_bytes + bytes);
        (node, Shortage { free_bytes: disk.free_bytes.saturating_sub(taken), ..disk })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three voters with a minimum of 800 bytes.
    fn budget(free: &[u64]) -> DiskBudget {
        let node = |(id, &free_bytes): (u64, &u64)| {
            let disk = Some(Shortage { free_bytes, free_min_bytes: 800, ..Shortage::default() });
            (NodeId::new(id), Space { disk, shortage: disk.filter(|_| free_bytes < 800) })
        };
        let mut budget = DiskBudget::default();
        budget.update((1..).zip(free).map(node).collect(), 3, 0);
        budget
    }

    #[test]
    fn a_burst_between_two_measurements_leaves_the_reserve() {
        let mut budget = budget(&[9_000, 900, 9_000]);
        let mut admitted = |demand| (0..100).filter(|_| budget.admit(demand, 10).is_ok()).count();
        assert_eq!(
            [Demand::Tasks, Demand::Results, Demand::Nothing].map(&mut admitted),
            [10, 13, 100]
        );
    }

    #[test]
    fn leases_stop_early_only_if_their_results_are_large() {
        let mut budget = budget(&[300; 3]);
        assert_eq!((budget.admit(Demand::Nothing, 1), budget.pause_of_leases()), (Ok(()), None));
        assert!(budget.admit(Demand::Results, 1).is_ok() && budget.pause_of_leases().is_some());
    }

    #[test]
    fn a_minority_without_any_space_stops_no_leases() {
        assert!(budget(&[900, 900, 1]).pause_of_leases().is_none());
        assert!(budget(&[900, 1, 1]).pause_of_leases().is_some());
        assert!(budget(&[900, 1]).pause_of_leases().is_some());
    }
}
