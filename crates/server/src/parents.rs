//! Holds back the parents whose children were refused, and wakes them when there is room.
//!
//! Such a parent asks to run again in a second. Thousands of them would take all workers from the
//! accepted children, which can end the shortage.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ferry_core::command::{Action, RunNow, Settlement};
use ferry_core::{Command, Feature, Machine};
use ferry_replica::Replica;
use ferry_types::TaskId;

use crate::budget::Budget;

/// A longer wait after refused children is one for something else.
const RETRY_MS: u64 = 1_000;
/// A try counts with at least this time of a worker.
const TRY_MS_MIN: u64 = 10;
const DELAY_MS_MAX: u64 = 86_400_000;
const REFUSED_LEASES_MAX: usize = 10_000;
/// The parents of a line that compete with the children for workers.
const WOKEN_MAX: usize = 256;
const WAKES_MAX: usize = 500;

/// The tokens of the newest leases whose last children were refused. A parent that is missing, as
/// after an election, merely tries once more.
#[derive(Default)]
pub(crate) struct RefusedParents(Mutex<BTreeSet<u64>>);

impl RefusedParents {
    pub(crate) fn note(&self, token: u64, is_refused: bool) {
        let mut tokens = self.tokens();
        _ = if is_refused { tokens.insert(token) } else { tokens.remove(&token) };
        if tokens.len() > REFUSED_LEASES_MAX {
            tokens.pop_first();
        }
    }

    /// Turns the wait of a refused parent into one for room. It still runs now and then, to see its
    /// other timers, but so rarely that all such parents together take half a slot.
    pub(crate) fn hold_back(&self, replica: &Replica, settlement: &mut Settlement) {
        let Some(Action::Release(release)) = &mut settlement.action else { return };
        let is_retry = release.wake.is_some() && release.delay_ms <= RETRY_MS;
        if !is_retry || !self.tokens().remove(&settlement.token) {
            return;
        }
        let (id, now) = (TaskId::new(settlement.task), replica.now());
        replica.view(|_, machine| {
            let start = machine.task(id).and_then(|task| task.started_at);
            let Some(start) = start.filter(|_| machine.has(Feature::RoomWaits)) else { return };
            let try_ms = now.as_millis().saturating_sub(start.as_millis()).max(TRY_MS_MIN);
            let others: usize = machine.room_lines().map(|(_, line)| line.waiting.len()).sum();
            release.room = Some(machine.room_wait(id));
            release.delay_ms =
                try_ms.saturating_mul(2 * others as u64).clamp(RETRY_MS, DELAY_MS_MAX);
        });
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the commands that wake the next parents whose children fit.
pub(crate) fn wakes(machine: &Machine, budget: &Budget) -> Vec<Command> {
    let open = machine.room_lines().filter(|(room, _)| budget.has_room_again(room.ancestors));
    let woken = open.flat_map(|(_, line)| {
        // At least one, because no worker may be able to run the woken ones.
        let count = budget
            .shortage()
            .map_or(WAKES_MAX, |_| WOKEN_MAX.saturating_sub(line.woken.len()).max(1));
        line.waiting.iter().take(count)
    });
    woken.take(WAKES_MAX).map(|id| Command::RunNow(RunNow { task: id.get() })).collect()
}
