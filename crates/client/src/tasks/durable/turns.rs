//! Turns: the function gets one ending, runs until it is quiet, and has then begun or dropped steps.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use ferry_types::limits::RECORD_BASE_BYTES;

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
    /// The number of those that began loosely while the function awaited something else too.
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
        match place {
            Place::Recorded(rank, Tie::Ranked | Tie::Noted(_)) => self.rank = self.rank.max(rank),
            _ if self.open.is_empty() => {}
            _ => self.notes.push(step.id.note(self.rank)),
        }
        let tries = self.history.steps.get(&step.id).map_or(0, |it| it.failed_tries as usize);
        let count = match step.id.method {
            Method::Run | Method::Sleep => 1 + tries,
            Method::Wait => 2 + records.len(),
            Method::Call => 1 + records.len(),
        };
        let values = records.iter().filter_map(|it| it.value.as_deref());
        self.handed_records += count;
        self.handed_bytes +=
            count * RECORD_BASE_BYTES as usize + values.map(|it| it.get().len()).sum::<usize>();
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
                (step.id.occurrence, step.phase) = (uses.count, Phase::Unknown);
                uses.count += 1;
            }
            for ticket in take(&mut self.dropped) {
                begun.remove(&ticket);
                self.offered.take_if(|it| *it == ticket);
                let step = self.open.remove(&ticket);
                self.failures.note_drop(self.turn);
                if let Some(failure) = step.and_then(|it| Failure::dropped(it, self.turn)) {
                    self.failures.add(failure, self.turn, Vec::new());
                }
            }
            if let Err(error) = self.check_begun(begun) {
                self.halt.get_or_insert(error);
            }
        }
        self.shuffle = None;
        self.turn.advance();
    }

    /// Rejects a step whose number could differ in another pass.
    fn check_begun(&mut self, begun: impl IntoIterator<Item = u64>) -> Result<(), TaskError> {
        if self.open.len() > 1 {
            self.open.values_mut().for_each(|it| it.has_overlapped = true);
        }
        let is_doubtful = self.turn.is_loose && self.awaits_something_else();
        let mut doubtful = BTreeMap::new();
        for ticket in begun {
            let step = &self.open[&ticket];
            let (method, name) = (step.id.method, &step.id.name);
            self.failures.follow(&step.id, step.turn, &self.maps);
            let earlier = || self.open.values().filter(|it| it.turn != step.turn);
            let is_unordered =
                step.turn.is_loose && earlier().any(|it| !self.maps.separate(name, &it.id.name));
            let mut twins = earlier().filter(|it| it.id.method == method && it.id.name == *name);
            if step.id.occurrence > 0
                && twins.any(|it| method == Method::Wait || is_unordered || it.is_unordered)
            {
                return Err(repeated_name(name));
            }
            if step.turn.is_loose {
                doubtful.insert((method, name.clone()), is_doubtful || is_unordered);
            }
            self.open.entry(ticket).and_modify(|it| it.is_unordered = is_unordered);
        }
        // Without an overlap, branches that share a name look like a loop, which is right.
        for (key, is_doubtful) in doubtful {
            let uses = self.uses.get_mut(&key).expect("the step has a number");
            if uses.doubtful == 1 {
                let step = key.1;
                tracing::warn!(step, "if branches share this name after other awaits, {ADVICE}");
            }
            uses.doubtful += u32::from(is_doubtful || uses.doubtful > 0);
        }
        Ok(())
    }
}

pub(super) fn repeated_name(name: &str) -> TaskError {
    TaskError::non_retryable(format!(
        "concurrent steps repeat the name {name:?} in an order that can change: {ADVICE}"
    ))
}
