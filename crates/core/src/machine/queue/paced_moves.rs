use std::collections::{BTreeMap, BTreeSet};

use ferry_types::Timestamp;

use crate::row::PacedMove;

/// The moves with a rate, by the number of the queue that their tasks leave.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PacedMoves {
    /// Newest first. No list is empty.
    by_queue: BTreeMap<u32, Vec<PacedMove>>,
    steps: BTreeSet<(u64, u32)>,
}

impl PacedMoves {
    pub(crate) fn of(&self, queue: u32) -> &[PacedMove] {
        self.by_queue.get(&queue).map_or(&[], Vec::as_slice)
    }

    /// Returns the time and the queue of the next step.
    pub(crate) fn next_step(&self) -> Option<(Timestamp, u32)> {
        self.steps.first().map(|(at_ms, queue)| (Timestamp::from_millis(*at_ms), *queue))
    }

    /// Removes the moves of a queue.
    pub(crate) fn take(&mut self, queue: u32) -> Vec<PacedMove> {
        let moves = self.by_queue.remove(&queue).unwrap_or_default();
        if let Some(at_ms) = moves.first().and_then(|newest| newest.next_at_ms) {
            self.steps.remove(&(at_ms, queue));
        }
        moves
    }

    /// Sets the moves of a queue that has none.
    pub(crate) fn put(&mut self, queue: u32, moves: Vec<PacedMove>) {
        let Some(newest) = moves.first() else { return };
        self.steps.extend(newest.next_at_ms.map(|at_ms| (at_ms, queue)));
        self.by_queue.insert(queue, moves);
    }
}
