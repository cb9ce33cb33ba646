//! Advises a function to start over. The steps between two of its questions are a round.

use std::mem::replace;

use ferry_api::RecordKind;
use serde_json::json;

use super::history::{AGAIN, History, StepId, new_record};
use super::scheduler::Scheduler;

/// The size of the records beyond which a job should start over.
const ADVISED_RECORDS_MAX: usize = 500;
const ADVISED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
struct Round {
    /// Its first and its last step.
    ends: [StepId; 2],
    /// The records and bytes of the earlier rounds.
    before: (usize, usize),
    /// The lowest index of its records.
    oldest: usize,
}

/// The steps that were handed over.
#[derive(Debug, Default)]
pub(super) struct Length {
    rounds: Vec<Round>,
    records: usize,
    bytes: usize,
    /// The number of those ends of the recorded last round that were handed over.
    ends_seen: usize,
    /// The recorded steps by their indexes, up to the newest that the function has not asked for.
    ahead: Option<Vec<(usize, StepId)>>,
    is_in_round: bool,
    is_advised: bool,
}

impl Length {
    pub(super) fn add(&mut self, id: &StepId, records: usize, bytes: usize, history: &History) {
        let oldest = history.steps.get(id).map_or(usize::MAX, |it| it.first_index);
        let is_in_round = replace(&mut self.is_in_round, true);
        if let Some(round) = self.rounds.last_mut().filter(|_| is_in_round) {
            round.ends[1] = id.clone();
            round.oldest = round.oldest.min(oldest);
        } else {
            let before = (self.records, self.bytes);
            self.rounds.push(Round { ends: [id.clone(), id.clone()], before, oldest });
        }
        self.records += records;
        self.bytes += bytes;
        if let Some((_, first, last)) = &history.last_round {
            self.ends_seen += usize::from(id == first) + usize::from(id == last);
        }
    }

    /// Counts only the rounds after all records that the function may still need.
    fn is_due(&mut self, history: &History, is_asked: impl Fn(&StepId) -> bool) -> bool {
        if !self.is_long_since((0, 0)) {
            return false;
        }
        let ahead = self.ahead.get_or_insert_with(|| {
            let steps = history.steps.iter().map(|(id, past)| (past.first_index, id.clone()));
            let mut steps: Vec<_> = steps.collect();
            steps.sort();
            steps
        });
        while ahead.pop_if(|it| is_asked(&it.1)).is_some() {}
        let needed = ahead.last().map(|it| it.0);
        let mut newer = self.rounds.iter().rev().take_while(|it| Some(it.oldest) > needed);
        newer.any(|it| self.is_long_since(it.before))
    }

    fn is_long_since(&self, (records, bytes): (usize, usize)) -> bool {
        self.records - records > ADVISED_RECORDS_MAX || self.bytes - bytes > ADVISED_BYTES_MAX
    }
}

impl Scheduler {
    /// Stores the first yes, because a deploy can change the length of the steps before it.
    pub(super) fn advises_start_over(&mut self) -> bool {
        let Self { length, history, uses, .. } = self;
        let number = length.rounds.len();
        length.is_in_round = false;
        // A deploy can change any one of the three marks.
        let has_number = history.last_round.as_ref().is_some_and(|it| it.0 == number);
        length.is_advised |= length.ends_seen + usize::from(has_number) >= 2;
        let is_asked = |id: &StepId| {
            uses.get(&(id.method, id.name.clone())).is_some_and(|it| id.occurrence < it.count)
        };
        if !length.is_advised && length.is_due(history, is_asked) {
            length.is_advised = true;
            let ends = length.rounds[number - 1].ends.each_ref();
            let [first, last] = ends.map(|it| (it.method, &it.name, it.occurrence));
            let value = json!({"steps": [], "long": [number, first, last]});
            self.store_first(vec![new_record(RecordKind::Result, AGAIN, Some(&value))]);
        }
        self.length.is_advised
    }
}
