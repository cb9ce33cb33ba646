use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ferry_types::FailureId;
use ferry_types::limits::FAILURES_MAX;

use crate::Feature;
use crate::machine::collections::FixedHash;
use crate::row::FailureRow;

/// Words after which a short number is a status code. Part of the format: a change needs a feature.
const STATUS_WORDS: [&str; 10] = [
    "code",
    "errno",
    "error",
    "http",
    "httperror",
    "signal",
    "smtp",
    "status",
    "status_code",
    "statuscode",
];

/// A failed attempt.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) queue: u32,
    pub(crate) task: u64,
    pub(crate) task_type: String,
    /// First line of the error.
    pub(crate) error: String,
}

/// The slots of a queue from this one on have the sums of its replaced groups, by type.
const FIRST_SUM: u32 = FAILURES_MAX as u32;
/// Once this slot is taken, further types share the sum of the tasks without a type.
const LAST_SUM: u32 = 2 * FIRST_SUM - 1;

/// The failures of all queues, grouped by task type and error.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Failures {
    /// By queue number and slot.
    rows: BTreeMap<(u32, u32), FailureRow>,
    /// The id, queue number and slot of each row.
    ids: BTreeSet<(FailureId, u32, u32)>,
}

impl FailureRow {
    /// Returns true if the row counts the errors that have no row of their own.
    pub(crate) const fn is_sum(&self) -> bool {
        self.slot >= FIRST_SUM
    }

    pub(crate) fn id(&self, queue: &str) -> FailureId {
        match self.is_sum() {
            true => sum_id(queue, &self.task_type),
            false => failure_id(queue, &self.task_type, &self.error),
        }
    }

    /// Returns a row for errors that have none of their own, which counts nothing yet.
    pub(crate) fn sum(queue: u32, task_type: &str) -> Self {
        let (slot, task_type, first_at_ms) = (FIRST_SUM, task_type.into(), u64::MAX);
        Self { queue, slot, task_type, first_at_ms, ..Self::default() }
    }
}

impl Failures {
    /// Counts a failure in the queue with this name. Returns the slots of the changed rows.
    pub(crate) fn add(
        &mut self,
        failure: Failure,
        name: &str,
        now_ms: u64,
        has: impl Fn(Feature) -> bool,
    ) -> [Option<u32>; 2] {
        let Failure { queue, task, task_type, error: line } = failure;
        let has_details = has(Feature::FailureDetails);
        let error = without_numbers(&line, has_details);
        let last_error = if has_details && line != error { line } else { String::new() };
        let mut slot = 0;
        for (_, row) in self.rows.range_mut((queue, 0)..(queue, FIRST_SUM)) {
            if row.task_type == task_type && row.error == error {
                (row.count, row.last_at_ms, row.last_task) = (row.count + 1, now_ms, task);
                row.last_error = last_error;
                return [Some(row.slot), None];
            }
            slot += 1;
        }
        let mut sum = None;
        if slot == FIRST_SUM {
            slot = self.slot_to_replace(queue, has(Feature::FailureSums));
            let replaced = self.remove(name, (queue, slot)).filter(|_| has(Feature::FailureSums));
            sum = replaced.map(|row| self.add_to_sum(name, row));
        }
        let (count, first_at_ms, last_at_ms, last_task) = (1, now_ms, now_ms, task);
        let row = FailureRow {
            queue,
            slot,
            task_type,
            error,
            count,
            first_at_ms,
            last_at_ms,
            last_task,
            last_error,
        };
        self.insert(name, row);
        [Some(slot), sum]
    }

    /// Returns the least recent group. With `by_type`, it is of the type with the most groups, so that
    /// errors which name their customers do not push out those of other types.
    fn slot_to_replace(&self, queue: u32, by_type: bool) -> u32 {
        let groups = || self.rows.range((queue, 0)..(queue, FIRST_SUM)).map(|(_, row)| row);
        let mut counts = BTreeMap::<&str, u32>::new();
        for row in groups().filter(|_| by_type) {
            *counts.entry(&row.task_type).or_default() += 1;
        }
        let rank = |row: &&FailureRow| (Reverse(counts.get(&*row.task_type)), row.last_at_ms);
        groups().min_by_key(rank).map_or(0, |row| row.slot)
    }

    fn add_to_sum(&mut self, name: &str, replaced: FailureRow) -> u32 {
        let (queue, task_type) =
            (replaced.queue, self.sum_type(replaced.queue, &replaced.task_type));
        let found = self.sums(queue).find(|row| row.task_type == task_type).cloned();
        let mut sum = found.unwrap_or_else(|| {
            let slot = self.sums(queue).last().map_or(FIRST_SUM, |row| row.slot + 1);
            FailureRow { slot, ..FailureRow::sum(queue, task_type) }
        });
        sum.count += replaced.count;
        sum.first_at_ms = sum.first_at_ms.min(replaced.first_at_ms);
        if replaced.last_at_ms >= sum.last_at_ms {
            (sum.last_at_ms, sum.last_task) = (replaced.last_at_ms, replaced.last_task);
            sum.last_error =
                if replaced.last_error.is_empty() { replaced.error } else { replaced.last_error };
        }
        let slot = sum.slot;
        self.insert(name, sum);
        slot
    }

    fn sums(&self, queue: u32) -> impl Iterator<Item = &FailureRow> {
        self.rows.range((queue, FIRST_SUM)..=(queue, u32::MAX)).map(|(_, row)| row)
    }

    /// Returns the type of the sum that counts the errors of a type.
    pub(crate) fn sum_type<'a>(&self, queue: u32, task_type: &'a str) -> &'a str {
        let is_full = self.rows.contains_key(&(queue, LAST_SUM));
        if is_full && self.sums(queue).all(|row| row.task_type != task_type) {
            ""
        } else {
            task_type
        }
    }

    /// Returns false if the slot was taken.
    pub(crate) fn insert(&mut self, name: &str, row: FailureRow) -> bool {
        self.ids.insert((row.id(name), row.queue, row.slot));
        self.rows.insert((row.queue, row.slot), row).is_none()
    }

    fn remove(&mut self, name: &str, (queue, slot): (u32, u32)) -> Option<FailureRow> {
        let row = self.rows.remove(&(queue, slot))?;
        self.ids.remove(&(row.id(name), queue, slot));
        Some(row)
    }

    pub(crate) fn get(&self, queue: u32, slot: u32) -> Option<&FailureRow> {
        self.rows.get(&(queue, slot))
    }

    pub(crate) fn find(&self, id: FailureId) -> Option<&FailureRow> {
        let (_, queue, slot) = self.ids.range((id, 0, 0)..=(id, u32::MAX, u32::MAX)).next()?;
        self.get(*queue, *slot)
    }

    pub(crate) fn of_queue(&self, queue: u32) -> impl Iterator<Item = &FailureRow> {
        self.rows.range((queue, 0)..=(queue, u32::MAX)).map(|(_, row)| row)
    }

    /// Removes the rows of a queue. Returns their slots.
    pub(crate) fn remove_queue(&mut self, queue: u32, name: &str) -> Vec<u32> {
        let slots: Vec<u32> = self.of_queue(queue).map(|row| row.slot).collect();
        slots.iter().for_each(|slot| drop(self.remove(name, (queue, *slot))));
        slots
    }
}

/// Returns the id of a group. `error` has no numbers. Part of the format: a change needs a feature.
pub(crate) fn failure_id(queue: &str, task_type: &str, error: &str) -> FailureId {
    FailureId::new(FixedHash::default().text(queue).text(task_type).text(error).finish())
}

/// Returns the id of a sum. The error of a group has no line break.
pub(crate) fn sum_id(queue: &str, task_type: &str) -> FailureId {
    failure_id(queue, task_type, "\n")
}

/// Replaces each word that contains a digit by `#`, so that errors about different ids are equal.
pub(crate) fn without_numbers(error: &str, keeps_status_codes: bool) -> String {
    let mut text = String::with_capacity(error.len());
    let mut rest = error;
    let mut expects_code = false;
    while let Some(first) = rest.chars().next() {
        let is_word = |letter: char| letter.is_alphanumeric() || letter == '-' || letter == '_';
        let end = rest.find(|letter| !is_word(letter)).unwrap_or(rest.len());
        let (word, after) = rest.split_at(end.max(first.len_utf8()));
        let has_digit = word.contains(|letter: char| letter.is_ascii_digit());
        let is_code = expects_code && word.len() <= 3 && word.bytes().all(|it| it.is_ascii_digit());
        if is_code {
            // The status code of `HTTP/1.1 404` follows the version.
            expects_code = text.ends_with(['/', '.']);
        } else if is_word(first) {
            expects_code = keeps_status_codes
                && STATUS_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word));
        } else if word == ":" && text.ends_with("rror") && !text.ends_with("HTTPError") {
            // `Error: 17 rows are invalid` has no status code.
            expects_code = false;
        }
        text.push_str(if has_digit && !is_code { "#" } else { word });
        rest = after;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_with_digits_are_replaced() {
        let cases = [
            ("user 42 not found", "user # not found"),
            ("no task 550e8400-e29b-41d4-a716-446655440000!", "no task #!"),
            ("ValueError: ‘é’ at 0x7f, 1.5s", "ValueError: ‘é’ at #, #.#"),
            ("re-sent to self", "re-sent to self"),
            ("", ""),
        ];
        for (error, expected) in cases {
            assert_eq!(without_numbers(error, false), expected);
            assert_eq!(without_numbers(error, true), expected);
        }
    }

    #[test]
    fn status_codes_are_kept() {
        for (error, expected) in [
            ("HTTP 404 for user 17", "HTTP 404 for user #"),
            ("HTTP/1.1 503 after 20 ms", "HTTP/1.1 503 after # ms"),
            ("HTTP Error 429", "HTTP Error 429"),
            ("HTTPError: 500", "HTTPError: 500"),
            ("SMTP 550 5.1.1", "SMTP 550 #.#.#"),
            ("exit code 2: 17 rows", "exit code 2: # rows"),
            ("status_code=502", "status_code=502"),
            ("OSError: [Errno 28] full", "OSError: [Errno 28] full"),
            ("Error: 17 rows", "Error: # rows"),
            ("KeyError: 17", "KeyError: #"),
            ("postal code 10115", "postal code #"),
        ] {
            assert_eq!(without_numbers(error, true), expected);
        }
    }

    #[test]
    fn rows_have_details_only_with_the_feature() {
        let rows = |has_details| {
            let mut failures = Failures::default();
            for error in ["HTTP 404 for u1", "HTTP 500 for u2", "HTTP 404 for u3"].map(String::from)
            {
                let failure = Failure { queue: 7, task: 1, task_type: String::new(), error };
                failures.add(failure, "q", 0, |_| has_details);
            }
            let text = |row: &FailureRow| format!("{} {}|{}", row.count, row.error, row.last_error);
            failures.of_queue(7).map(text).collect::<Vec<_>>()
        };
        assert_eq!(rows(false), ["3 HTTP # for #|"]);
        let expected = ["2 HTTP 404 for #|HTTP 404 for u3", "1 HTTP 500 for #|HTTP 500 for u2"];
        assert_eq!(rows(true), expected);
    }

    #[test]
    fn a_new_failure_replaces_the_least_recent_one_of_the_type_with_the_most() {
        let rows = |has_sums| {
            let mut failures = Failures::default();
            let others = (0..FAILURES_MAX).map(|number| ("send", "x".repeat(number)));
            for (now_ms, (task_type, error)) in
                (0..).zip([("rare", "old".into())].into_iter().chain(others))
            {
                let failure = Failure { queue: 7, task: 1, task_type: task_type.into(), error };
                failures.add(failure, "q", now_ms, |it| has_sums || it != Feature::FailureSums);
            }
            let count: u64 = failures.of_queue(7).map(|row| row.count).sum();
            (count, failures.of_queue(7).any(|row| row.task_type == "rare"))
        };
        assert_eq!([rows(false), rows(true)], [(50, false), (51, true)]);
    }
}
