//! Holds back the parents whose children were refused, and wakes them when there is room.
//!
//! Such a parent asks to run again in a second. Thousands of them would take all workers from the
//! accepted children, which can end the shortage.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ferry_core::command::{Release, RoomWait, RunNow};
use ferry_core::{Command, Feature, Machine, Proposal};

use crate::budget::{Budget, Cost};

/// A longer wait after refused children is one for something else.
const RETRY_MS: u64 = 1_000;
const DELAY_MS_MAX: u64 = 86_400_000;
const REFUSED_LEASES_MAX: usize = 10_000;
/// The parents of a line that compete with the children for workers.
const WOKEN_MAX: usize = 64;
const WAKES_MAX: usize = 500;

/// The newest leases whose last children were refused, by token. A parent that is missing, as
/// after an election, merely tries once more.
#[derive(Default)]
pub(crate) struct RefusedParents(Mutex<BTreeMap<u64, RoomWait>>);

impl RefusedParents {
    pub(crate) fn note(&self, token: u64, refused: Option<RoomWait>) {
        let mut leases = self.leases();
        leases.remove(&token);
        leases.extend(refused.map(|room| (token, room)));
        if leases.len() > REFUSED_LEASES_MAX {
            leases.pop_first();
        }
    }

    /// Turns the wait of a refused parent into one for room. Its delay grows with its line, so the
    /// parents still see their timeouts, at a rate that takes few workers.
    pub(crate) fn hold_back(&self, machine: &Machine, token: u64, release: &mut Release) {
        let is_retry = release.delay_ms <= RETRY_MS && machine.has(Feature::RoomWaits);
        let Some(room) = self.leases().remove(&token).filter(|_| is_retry) else { return };
        let ahead = machine.room_lines().get(&room).map_or(0, |line| line.waiting.len() as u64);
        (release.room, release.delay_ms) = (Some(room), DELAY_MS_MAX.min(RETRY_MS * (1 + ahead)));
    }

    fn leases(&self) -> MutexGuard<'_, BTreeMap<u64, RoomWait>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the commands that wake the next parents whose children fit, latest generation first.
pub(crate) fn wakes(machine: &Machine, budget: &Budget) -> Vec<Proposal> {
    let lines = machine.room_lines().iter().rev();
    let open = lines.filter(|(room, _)| budget.has_room_again(Cost::of_parent(machine, **room)));
    let woken = open.flat_map(|(_, line)| {
        // At least one, because the woken ones may be in a queue without workers.
        let count = budget
            .shortage()
            .map_or(WAKES_MAX, |_| WOKEN_MAX.saturating_sub(line.woken.len()).max(1));
        line.waiting.iter().take(count)
    });
    let commands = woken.take(WAKES_MAX).map(|id| Command::RunNow(RunNow { task: id.get() }));
    commands.map(|it| Proposal { command: Some(it), ..Proposal::default() }).collect()
}
