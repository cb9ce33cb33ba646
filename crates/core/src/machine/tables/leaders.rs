use std::collections::BTreeMap;

use ferry_types::NodeId;
use ferry_types::limits::LEADERS_MAX;

use crate::row::{LeaderRow, LeadersRow};

/// Leaders by the index of their first log entry. Events need not store their leader, because it
/// follows from their index.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Leaders(BTreeMap<u64, LeaderRow>);

impl Leaders {
    /// Records the writer of an entry. Returns true if the leader changed. Drops the oldest record
    /// if there are too many (I8).
    pub(crate) fn record(&mut self, writer: LeaderRow) -> bool {
        let last = self.0.last_key_value().map(|(_, it)| (it.node, it.process));
        if last == Some((writer.node, writer.process)) {
            return false;
        }
        self.0.insert(writer.index, writer);
        if self.0.len() > LEADERS_MAX {
            self.0.pop_first();
        }
        true
    }

    /// Returns the node that wrote the entry at `index`, if known.
    pub(crate) fn leader_at(&self, index: u64) -> Option<NodeId> {
        let (_, leader) = self.0.range(..=index).next_back()?;
        (leader.node != 0).then(|| NodeId::new(leader.node))
    }

    pub(crate) fn row(&self) -> LeadersRow {
        LeadersRow { leaders: self.0.values().copied().collect() }
    }

    pub(crate) fn from_row(row: &LeadersRow) -> Self {
        Self(row.leaders.iter().map(|leader| (leader.index, *leader)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(index: u64, node: u64) -> LeaderRow {
        LeaderRow { index, node, ..LeaderRow::default() }
    }

    #[test]
    fn oldest_leaders_are_dropped() {
        let mut leaders = Leaders::default();
        assert!(leaders.record(writer(10, 1)));
        assert!(!leaders.record(writer(11, 1)));
        assert_eq!((leaders.leader_at(9), leaders.leader_at(12)), (None, Some(NodeId::new(1))));
        for index in 20..20 + LEADERS_MAX as u64 {
            assert!(leaders.record(writer(index, 2 + index % 2)));
        }
        assert_eq!((leaders.leader_at(19), leaders.leader_at(20)), (None, Some(NodeId::new(2))));
        assert_eq!(Leaders::from_row(&leaders.row()), leaders);
    }

    #[test]
    fn entry_without_a_node_has_no_leader() {
        let mut leaders = Leaders::default();
        leaders.record(writer(1, 0));
        leaders.record(writer(2, 3));
        assert_eq!((leaders.leader_at(1), leaders.leader_at(2)), (None, Some(NodeId::new(3))));
    }
}
