//! Moves tasks at a rate. Each step waits for the time that the previous one has used up, so a move
//! does not catch up after an outage.

use crate::Feature;
use crate::Rejection;
use crate::command::{ChangeTasks, Sweep, TaskFilter};
use crate::machine::Machine;
use crate::machine::apply::ApplyContext;
use crate::rejection::QueueNotFound;
use crate::reply::Swept;
use crate::row::PacedMove;

/// Part of the format, as are the next numbers: a change needs a feature.
const STEPS_PER_SECOND: u64 = 10;
/// Pause after a step that has ended at a full target.
const FULL_PAUSE_MS: u64 = 1_000;
/// Number of moves that a queue remembers.
const MOVES_MAX: usize = 10;

impl ApplyContext<'_> {
    /// Ends the running move of a queue, and does the first step of the new one if it has a rate.
    pub(super) fn begin_paced_move(&mut self, command: &ChangeTasks) -> Result<Swept, Rejection> {
        let name = command.filter.queue.clone().unwrap_or_default();
        let number = self.machine.queues.number(&name);
        let number = number.ok_or(Rejection::QueueNotFound(QueueNotFound { queue: name }))?;
        let mut new = PacedMove {
            change: command.clone(),
            started_at_ms: self.machine.now().as_millis(),
            before: self.machine.queues.any(number).counts(),
            ..PacedMove::default()
        };
        let has_rate = command.per_second > Some(0);
        if has_rate {
            self.move_next_tasks(number, &mut new)?;
        }
        let reply = Swept {
            tasks: new.moved(),
            next: None,
            full: new.waits_for_room,
            denied: new.denied,
            skipped: new.change.from.and_then(|it| it.skipped),
            examples: Vec::new(),
        };
        let mut moves = self.machine.queues.paced_moves.take(number);
        if let Some(previous) = moves.first_mut() {
            previous.cancelled |= previous.next_at_ms.take().is_some();
        }
        if has_rate {
            moves.insert(0, new);
        }
        self.store_paced_moves(number, moves);
        Ok(reply)
    }

    /// Does one step that is due (I11).
    pub(crate) fn continue_paced_move(&mut self) {
        let Some((at, number)) = self.machine.queues.paced_moves.next_step() else { return };
        if at > self.machine.now() {
            return;
        }
        let mut moves = self.machine.queues.paced_moves.take(number);
        let running = &mut moves[0];
        if self.move_next_tasks(number, running).is_err() {
            (running.lost_target, running.next_at_ms) = (true, None);
        }
        self.store_paced_moves(number, moves);
    }

    fn move_next_tasks(&mut self, number: u32, paced: &mut PacedMove) -> Result<(), Rejection> {
        let (rate, done) = (u64::from(paced.change.per_second().max(1)), paced.moved());
        let pause_at = done.saturating_add(rate.div_ceil(STEPS_PER_SECOND));
        let step = self.change_next_tasks(&paced.change, pause_at)?;
        let used_ms = ((step.tasks - done) * 1_000).div_ceil(rate);
        let pause_ms = if step.full { FULL_PAUSE_MS } else { used_ms };
        paced.next_at_ms = step.next.map(|_| self.machine.now().as_millis() + pause_ms);
        paced.change.from = Some(Sweep {
            done: step.tasks,
            skipped: step.skipped,
            ..step.next.unwrap_or_default()
        });
        if let Some(matches) = &mut paced.change.error_matches {
            matches.forget_before(step.next.map_or(0, |next| next.after));
            self.work.add(matches.blocks.len() as u64);
        }
        paced.after = self.machine.queues.any(number).counts();

        paced.waits_for_room = step.full && self.machine.has(Feature::MoveRules);
        paced.denied |= step.denied;
        Ok(())
    }

    fn store_paced_moves(&mut self, number: u32, mut moves: Vec<PacedMove>) {
        moves.truncate(MOVES_MAX);
        for ended in moves.iter_mut().filter(|it| it.next_at_ms.is_none()) {
            (ended.change.filter, ended.change.error_matches) = (TaskFilter::default(), None);
        }
        self.machine.queues.paced_moves.put(number, moves);
        if self.changes.queues.insert(number) {
            self.work.add_bytes(self.settings(number).footprint());
        }
    }
}

impl Machine {
    /// Returns the latest moves with a rate out of a queue, newest first.
    pub fn paced_moves(&self, queue: &str) -> &[PacedMove] {
        self.queues.number(queue).map_or(&[], |number| self.queues.paced_moves.of(number))
    }
}
