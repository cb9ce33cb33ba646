//! Turns the history of a task into one row for each attempt.

use ferry_api::{HistoryItem, TaskChange, TaskHistory, TaskState};
use minijinja::Value;
use minijinja::value::Serde;
use serde::Serialize;

/// An attempt, or another event that explains what happened to the task.
#[derive(Default, Serialize)]
struct Row {
    /// The number of the attempt; `None` for other events.
    number: Option<u32>,
    worker: Option<String>,
    /// The time of the event, or the start of the attempt if the history still has it.
    at: Option<String>,
    ended_at: Option<String>,
    /// The outcome of the attempt, or the event.
    text: &'static str,
    error: Option<String>,
}

/// Returns the rows, the latest first.
pub(crate) fn attempts(history: Serde<TaskHistory>) -> Value {
    rows(history.0.history).into_iter().rev().map(|row| Value::from(Serde(row))).collect()
}

fn rows(history: Vec<HistoryItem>) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for item in history {
        let Some(text) = text(&item) else { continue };
        let (at, number) = (Some(item.at.to_string()), Some(item.attempt));
        let worker = item.worker.map(|worker| worker.to_string());
        if item.change == TaskChange::Leased {
            rows.push(Row { number, worker, at, text, ..Row::default() });
        } else if let Some(running) = rows.last_mut().filter(|row| row.text == LEASED) {
            (running.ended_at, running.text, running.error) = (at, text, item.error);
        } else if ENDS_ATTEMPT.contains(&item.change) && item.state != TaskState::Cancelled {
            rows.push(Row { number, worker, at: None, ended_at: at, text, error: item.error });
        } else {
            rows.push(Row { at, text, ..Row::default() });
        }
    }
    rows
}

const LEASED: &str = "leased";
const ENDS_ATTEMPT: [TaskChange; 3] =
    [TaskChange::Acked, TaskChange::Nacked, TaskChange::LeaseExpired];

/// Returns `None` for events that need no row.
fn text(item: &HistoryItem) -> Option<&'static str> {
    Some(match item.change {
        TaskChange::Enqueued => "enqueued",
        TaskChange::Leased => LEASED,
        TaskChange::Acked => "succeeded",
        TaskChange::Nacked => "failed",
        TaskChange::LeaseExpired => "lost",
        TaskChange::Released if item.state == TaskState::Cancelled => "stopped by its worker",
        TaskChange::Released if item.state == TaskState::Scheduled => "began to wait",
        TaskChange::Released => "returned",
        TaskChange::Cancelled => "cancelled",
        TaskChange::Expired => "expired",
        TaskChange::Retried => "retried, with all attempts again",
        TaskChange::Redriven => "moved to another queue, or retried in bulk",
        TaskChange::RunNow => "made ready early",
        TaskChange::Unblocked => "dependencies ended",
        TaskChange::Changed => "changed",
        TaskChange::Due
        | TaskChange::Extended
        | TaskChange::Removed
        | TaskChange::DependencyEnded => return None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_start_and_end_of_an_attempt_share_a_row() {
        let item = |(change, attempt): (&str, u32)| {
            let item = json!({"index": 1, "at": "2026-01-01T00:00:00Z", "change": change,
                "state": "ready", "attempt": attempt, "worker": "w"});
            serde_json::from_str(&item.to_string()).expect("the item is valid")
        };
        let history = [
            ("enqueued", 0),
            ("nacked", 7),
            ("due", 7),
            ("leased", 8),
            ("acked", 8),
            ("leased", 9),
        ];
        let rows = rows(history.map(item).into());
        let row = |row: &Row| (row.number, row.text, row.at.is_some(), row.ended_at.is_some());
        let expected = [
            (None, "enqueued", true, false),
            (Some(7), "failed", false, true),
            (Some(8), "succeeded", true, true),
            (Some(9), "leased", true, false),
        ];
        assert_eq!(rows.iter().map(row).collect::<Vec<_>>(), expected);
    }
}
