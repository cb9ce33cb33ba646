//! Finds branches that share a name and start in a random order, as those of `select!` do.
//!
//! The function is polled some more times. Other joins keep their order or rotate it, so it repeats.

use std::collections::BTreeMap;
use std::mem::take;

use super::scheduler::Scheduler;
use crate::tasks::TaskError;

/// The number of polls in a row that must repeat earlier ones.
const REPEATS: usize = 32;
/// The largest number of branches in a rotation.
const PERIOD_MAX: usize = 64;

/// The check of one turn.
#[derive(Debug, Default)]
pub(super) struct Shuffle {
    /// The tickets of two steps, and for each poll if the first came first.
    pairs: Vec<([u64; 2], Vec<bool>)>,
    positions: BTreeMap<u64, usize>,
}

impl Shuffle {
    pub(super) fn note_poll(&mut self, ticket: u64) {
        let position = self.positions.len();
        self.positions.entry(ticket).or_insert(position);
    }
}

impl Scheduler {
    /// Returns true if the check needs another poll of the quiet function.
    pub(super) fn check_shuffle(&mut self) -> bool {
        let mut shuffle = self.shuffle.take().unwrap_or_else(|| self.twins());
        let positions = take(&mut shuffle.positions);
        shuffle.pairs.retain_mut(|([one, other], orders)| {
            orders.push(positions.get(one) < positions.get(other));
            let mut windows = orders.windows(REPEATS);
            windows.next_back().is_none_or(|last| windows.all(|it| it != last))
        });
        let Some(([ticket, _], orders)) = shuffle.pairs.first() else { return false };
        if orders.len() > REPEATS + PERIOD_MAX {
            self.halt.get_or_insert(TaskError::non_retryable(format!(
                "branches that start in a random order share the name {:?}: \
                 write `biased;` in `select!`, or give each step its own name",
                self.open[ticket].id.name
            )));
            return false;
        }
        shuffle.pairs.iter().for_each(|it| self.open[&it.0[0]].waker.wake_by_ref());
        self.shuffle = Some(shuffle);
        true
    }

    /// Pairs the new steps of one join whose numbers depend on the order of its polls.
    fn twins(&self) -> Shuffle {
        let mut latest = BTreeMap::new();
        let pairs = self.begun.iter().filter_map(|&ticket| {
            let step = &self.open[&ticket];
            let twin = latest.insert((step.id.method, &step.id.name, step.waker.data()), ticket)?;
            (self.open[&twin].next_ticket <= ticket).then(|| ([twin, ticket], Vec::new()))
        });
        Shuffle { pairs: pairs.collect(), ..Shuffle::default() }
    }
}
