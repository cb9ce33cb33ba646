//! Turns: the function gets one ending, runs until it is quiet, and has then begun or dropped steps.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use super::errors::Mark;
use super::failures::Failure;
use super::history::{Method, Place, Record, Tie};
use super::scheduler::Scheduler;
use super::step::{OpenStep, Phase, Polling};
use crate::tasks::TaskError;

const ADVICE: &str = "use `map`, or give each step its own name";

/// The records with which a step ends, or its failure.
pub(super) type Handed = Result<Vec<Record>, Arc<Mark>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Turn {
    pub(super) number: u64,
    /// True if something else than an ending has woken the function.
    pub(super) is_loose: bool,
}

/// The steps so far with one method and name.
#[derive(Debug, Default)]
pub(super) struct Uses {
    pub(super) count: u32,
    /// The number of loose ones, from the first that began beside another step or await.
    doubtful: u32,
}

impl Turn {
    pub(super) const fn advance(&mut self) {
        *self = Self { number: self.number + 1, is_loose: true };
    }
}

impl Scheduler {
    /// Closes a step whose ending the function takes.
    pub(super) fn hand_over(&mut self, ticket: u64) -> Handed {
        let step = self.open.remove(&ticket).expect("only an open step is offered");
        let Phase::Ended(place, records, failure) = step.phase else {
            unreachable!("only an ending is offered")
        };
        self.offered = None;
        self.turn.is_loose &= step.polling == Polling::Spawned;
        self.note_progress();
        self.last_rank = if let Place::Recorded(rank, _) = place { Some(rank) } else { None };
        self.last_ended = Some(step.id.clone());
        match place {
            Place::Recorded(rank, Tie::Ranked | Tie::Noted(_)) => self.rank = self.rank.max(rank),
            _ if self.open.is_empty() => {}
            Place::Recorded(..) | Place::Fresh(_) => self.notes.push(step.id.note(self.rank)),
        }
        let tries = self.history.steps.get(&step.id).map_or(0, |it| it.failed_tries as usize);
        let count = match step.id.method {
            Method::Run | Method::Sleep => 1 + tries,
            Method::Wait => 2 + records.len(),
            Method::Call => 1 + records.len(),
        };
        let values = records.iter().filter_map(|it| it.value.as_deref());
        self.length.add(step.id.clone(), count, values.map(|it| it.get().len()).sum());
        let Some(mut failure) = failure else { return Ok(records) };
        failure.is_concurrent = step.has_overlapped || self.maps.contain(&step.id.name);
        Err(self.failures.add(*failure, self.turn, records))
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.begun.is_empty() || !self.dropped.is_empty()
    }

    /// Ends a turn. Its steps are numbered in the order of their calls, since `select!` polls them
    /// in a random one.
    pub(super) fn end_turn(&mut self) {
        self.offered.take_if(|it| self.open.get(it).is_none_or(OpenStep::is_parked));
        if self.has_changes() {
            self.note_progress();
            let mut begun = take(&mut self.begun);
            for ticket in &begun {
                let step = self.open.get_mut(ticket).expect("steps are closed below");
                let uses = self.uses.entry((step.id.method, step.id.name.clone())).or_default();
                step.id.occurrence = uses.count;
                uses.count += 1;
                self.set_phase(*ticket, Phase::Unknown);
            }
            for ticket in take(&mut self.dropped) {
                begun.remove(&ticket);
                self.offered.take_if(|it| *it == ticket);
                let step = self.open.remove(&ticket);
                self.failures.note_drop(step.as_ref().map(|it| &it.id), self.turn);
                if let Some(failure) = step.and_then(|it| Failure::dropped(it, self.turn)) {
                    self.failures.add(failure, self.turn, Vec::new());
                }
            }
            if let Err(error) = self.check_begun(&begun) {
                self.halt.get_or_insert(error);
            }
        }
        self.shuffle = None;
        self.turn.advance();
    }

    /// Rejects a step whose number could differ in another pass.
    fn check_begun(&mut self, begun: &BTreeSet<u64>) -> Result<(), TaskError> {
        let has_overlap = self.open.len() > 1;
        // Several earlier steps have overlapped already.
        if let Some((_, earlier)) = self.open.iter_mut().find(|it| !begun.contains(it.0)) {
            earlier.has_overlapped |= has_overlap;
        }
        let is_doubtful = self.turn.is_loose && self.awaits_something_else();
        let mut checked = BTreeMap::new();
        for ticket in begun {
            let OpenStep { id, turn, .. } = &self.open[ticket];
            let is_displaced = (self.last_rank.is_some()
                && self.history.is_displaced(id, self.rank))
                || self.last_ended.iter().any(|it| self.history.may_take_from_handler(id, it));
            if !turn.is_loose && is_displaced {
                return Err(repeated_name(&id.name));
            }
            let cause = self.last_rank.map_or(self.rank, |it| it.min(self.rank));
            self.failures.follow(id, *turn, cause, &self.maps);
            if id.method == Method::Call && id.occurrence > 0 && !self.replaced.is_checked {
                let mut twins = self
                    .open
                    .values()
                    .filter(|it| it.id.method == id.method && it.id.name == id.name);
                self.replaced.is_checked = twins.nth(1).is_some();
            }
            let key = (id.method, id.name.clone(), turn.number);
            let is_unordered = match checked.get(&key) {
                Some(known) => *known,
                None => self.check_name(*ticket, is_doubtful)?,
            };
            checked.insert(key, is_unordered);
            self.open.entry(*ticket).and_modify(|it| {
                (it.is_unordered, it.has_overlapped) = (is_unordered, has_overlap);
            });
        }
        Ok(())
    }

    /// Returns true if the step is unordered.
    fn check_name(&mut self, ticket: u64, is_doubtful: bool) -> Result<bool, TaskError> {
        let OpenStep { id, turn, .. } = &self.open[&ticket];
        let uses = self.uses.entry((id.method, id.name.clone())).or_default();
        let earlier = || self.open.values().filter(|it| it.turn != *turn);
        let is_unordered =
            turn.is_loose && earlier().any(|it| !self.maps.separate(&id.name, &it.id.name));
        let must_be_alone = id.method == Method::Wait || is_unordered;
        let mut twins = earlier().filter(|it| it.id.method == id.method && it.id.name == id.name);
        if id.occurrence > 0
            && (must_be_alone || uses.doubtful > 0)
            && twins.any(|it| must_be_alone || it.is_unordered)
        {
            return Err(repeated_name(&id.name));
        }
        // Without an overlap, branches that share a name look like a loop, which is right.
        if turn.is_loose && (is_doubtful || is_unordered || uses.doubtful > 0) {
            uses.doubtful += 1;
            if uses.doubtful == 2 {
                tracing::warn!(
                    step = id.name,
                    "if branches share this name after other awaits, {ADVICE}"
                );
            }
        }
        Ok(is_unordered)
    }
}

pub(super) fn repeated_name(name: &str) -> TaskError {
    TaskError::non_retryable(format!(
        "concurrent steps repeat the name {name:?} in an order that can change: {ADVICE}"
    ))
}
