use std::collections::BTreeMap;

use ferry_types::FailureId;
use ferry_types::limits::FAILURES_MAX;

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

/// The failures of all queues, grouped by task type and error.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Failures {
    /// By queue number and slot.
    rows: BTreeMap<(u32, u32), FailureRow>,
}

impl Failures {
    /// Counts a failure. Returns the slot of the changed row. `has_details` is true from
    /// [`Feature::FailureDetails`](crate::Feature::FailureDetails) on.
    pub(crate) fn add(&mut self, failure: Failure, now_ms: u64, has_details: bool) -> u32 {
        let Failure { queue, task, task_type, error: line } = failure;
        let error = without_numbers(&line, has_details);
        let last_error = if has_details && line != error { line } else { String::new() };
        let rows = self.rows.range_mut((queue, 0)..=(queue, u32::MAX)).map(|(_, row)| row);
        let (mut len, mut oldest) = (0, (u64::MAX, 0));
        for row in rows {
            if row.task_type == task_type && row.error == error {
                (row.count, row.last_at_ms, row.last_task) = (row.count + 1, now_ms, task);
                row.last_error = last_error;
                return row.slot;
            }
            len += 1;
            oldest = oldest.min((row.last_at_ms, row.slot));
        }
        let slot = if (len as usize) < FAILURES_MAX { len } else { oldest.1 };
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
        self.rows.insert((queue, slot), row);
        slot
    }

    /// Returns false if the row was already there.
    pub(crate) fn restore(&mut self, row: FailureRow) -> bool {
        self.rows.insert((row.queue, row.slot), row).is_none()
    }

    pub(crate) fn get(&self, queue: u32, slot: u32) -> Option<&FailureRow> {
        self.rows.get(&(queue, slot))
    }

    pub(crate) fn of_queue(&self, queue: u32) -> impl Iterator<Item = &FailureRow> {
        self.rows.range((queue, 0)..=(queue, u32::MAX)).map(|(_, row)| row)
    }

    /// Removes the rows of a queue. Returns their slots.
    pub(crate) fn remove_queue(&mut self, queue: u32) -> Vec<u32> {
        let slots: Vec<u32> = self.of_queue(queue).map(|row| row.slot).collect();
        slots.iter().for_each(|slot| drop(self.rows.remove(&(queue, *slot))));
        slots
    }
}

/// Returns the id of a group. `error` has no numbers. Part of the format: a change needs a feature.
pub(crate) fn failure_id(queue: &str, task_type: &str, error: &str) -> FailureId {
    FailureId::new(FixedHash::default().text(queue).text(task_type).text(error).finish())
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
                failures.add(failure, 0, has_details);
            }
            let text = |row: &FailureRow| format!("{} {}|{}", row.count, row.error, row.last_error);
            failures.of_queue(7).map(text).collect::<Vec<_>>()
        };
        assert_eq!(rows(false), ["3 HTTP # for #|"]);
        let expected = ["2 HTTP 404 for #|HTTP 404 for u3", "1 HTTP 500 for #|HTTP 500 for u2"];
        assert_eq!(rows(true), expected);
    }

    #[test]
    fn a_new_failure_replaces_the_least_recent_one() {
        let mut failures = Failures::default();
        let letters = |number: usize| "x".repeat(number);
        let failure = |error| Failure { queue: 7, task: 1, task_type: String::new(), error };
        for number in 0..FAILURES_MAX {
            assert_eq!(failures.add(failure(letters(number)), number as u64, true), number as u32);
        }
        assert_eq!(failures.add(failure(letters(0)), 100, true), 0);
        assert_eq!(failures.add(failure("new".into()), 101, true), 1);
        assert_eq!(failures.of_queue(7).count(), FAILURES_MAX);
        assert_eq!(failures.get(7, 0).map(|row| row.count), Some(2));
        assert_eq!(failures.get(7, 1).map(|row| row.error.as_str()), Some("new"));
    }
}
