//! Turns the records of a task into one row for each durable step. The command line shows the same
//! rows. `docs/internals/records.md` describes the records.

mod fold;
mod open;

use ferry_api::{RecordDocument, RecordKind, RecordList, TaskDocument, TaskState, Wake};
use ferry_types::limits::DELAY_MAX;
use ferry_types::{TaskId, Timestamp};
use minijinja::value::Serde;
use serde::Serialize;

use self::fold::Records;
use crate::{format, json};

/// Maximum number of names or children in a list.
const LISTED_MAX: usize = 8;
/// Number of first rows that a shortened time line keeps.
const FIRST_ROWS: usize = 5;

const WAITING: &str = "waiting";
const FAILED: &str = "failed";
/// Number of records whose values the page of a step shows.
const VALUES_MAX: usize = 100;

/// The steps of a task. Its texts come from users, and are not escaped.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Timeline {
    /// The steps and unused signals, in the order of their first records.
    pub rows: Vec<Row>,
    /// The time from the start of the first row to the last end.
    pub length: String,
    /// A sentence that names what the task waits for.
    pub waits_for: Option<String>,
    /// The names of the signals that would end a wait.
    pub signals: Vec<String>,
}

/// A step, or a signal that no wait has taken.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Row {
    /// The number of rows that are left out before this one.
    pub skipped: usize,
    /// Its position among all rows.
    pub number: usize,
    /// True if a worker has reported it, and any retry of the task runs it again.
    pub is_open: bool,
    /// `run`, `sleep`, `wait`, `call` or `signal`.
    pub method: &'static str,
    /// The name, with a number from its second use on.
    pub name: String,
    /// The name and the occurrence for a retry from this step. A signal has none.
    pub step: Option<(String, u32)>,
    /// How it has ended, `running` or `waiting`.
    pub state: &'static str,
    /// The time of its start.
    pub at: String,
    /// Its duration so far, if it has one.
    pub duration: String,
    /// The beginning of its value or error, or its counts.
    pub detail: String,
    /// Some children of a call: first the failed ones, then the unfinished ones.
    pub children: Vec<TaskId>,
    /// The number of its other children.
    pub more_children: usize,
    /// Its start and end, from 0 to 1.
    pub bar: [f64; 2],
    #[serde(skip)]
    times: [Timestamp; 2],
    /// The signals that would end it.
    #[serde(skip)]
    signals: Vec<String>,
    /// Completes the sentence "It waits for".
    #[serde(skip)]
    awaited: Option<String>,
    /// The positions of the valid records with its values.
    #[serde(skip)]
    records: Vec<usize>,
    #[serde(skip)]
    failed_tries: usize,
    /// The reported error of an open step.
    #[serde(skip)]
    error: Option<String>,
}

/// A value or an error of a step.
#[derive(Serialize)]
pub(crate) struct WholeValue {
    title: String,
    text: String,
}

impl Row {
    /// Returns a lower number for a step that needs more attention.
    pub(crate) fn urgency(&self) -> u8 {
        match self.state {
            FAILED | "interrupted" => 0,
            "running" | WAITING | "unfinished" => 1,
            _ => 2,
        }
    }
}

/// Returns the valid records, and all rows.
fn fold(task: &TaskDocument, list: &RecordList, now: Timestamp) -> (Vec<RecordDocument>, Vec<Row>) {
    let valid = RecordDocument::without_void(list.records.clone());
    let valid: Vec<_> = valid.into_iter().map(|(_, record)| record).collect();
    let mut rows = Records::new(&valid, task, now).rows();
    list.open_steps.iter().for_each(|step| open::add(&mut rows, step, now));
    for (number, row) in rows.iter_mut().enumerate() {
        (row.number, row.at) = (number, row.times[0].to_string());
    }
    (valid, rows)
}

impl Timeline {
    /// Folds the records of a task into at most `rows_max` rows.
    pub fn new(task: &TaskDocument, list: &RecordList, rows_max: usize) -> Self {
        let now = task.finished_at.unwrap_or_else(|| now().max(list.now));
        let (_, mut rows) = fold(task, list, now);
        let start = rows.iter().map(|row| row.times[0]).min().unwrap_or(now);
        let length = millis(start, rows.iter().map(|row| row.times[1]).max().unwrap_or(now));
        let mut signals = Vec::new();
        // An old wait may belong to code that a deploy has removed.
        for name in rows.iter().rev().flat_map(|row| &row.signals) {
            if signals.len() < LISTED_MAX && !signals.contains(name) {
                signals.push(name.clone());
            }
        }
        let awaited: Vec<_> = rows.iter_mut().rev().filter_map(|row| row.awaited.take()).collect();
        let is_waiting = task.state == TaskState::Scheduled && task.wake.is_some();
        let waits_for = (is_waiting && !awaited.is_empty())
            .then(|| format!("It waits for {}.", listed(&awaited, ", and for ")));
        let mut rows = shortened(rows, rows_max);
        for row in &mut rows {
            row.bar = row.times.map(|time| millis(start, time) as f64 / length.max(1) as f64);
        }
        Self { rows, length: format::duration(length), waits_for, signals }
    }

    /// Returns the latest step that has failed or has not ended.
    pub(crate) fn into_current(self) -> Option<Row> {
        self.rows.into_iter().rfind(|row| row.urgency() < 2)
    }

    /// Returns a row with its values.
    pub(crate) fn values(
        task: &TaskDocument,
        list: &RecordList,
        number: usize,
    ) -> Option<(Row, Vec<WholeValue>)> {
        let (records, rows) = fold(task, list, task.finished_at.unwrap_or_else(now));
        let row = rows.into_iter().nth(number)?;
        let value = |record: &RecordDocument| {
            let child = record.task.map(|id| format!(" of {id}")).unwrap_or_default();
            if let Some(text) = record.error_of_step().or(record.error.clone()) {
                let text = ferry_api::error_text(&text);
                return Some(WholeValue { title: format!("Error{child}"), text });
            }
            let title = match record.kind {
                RecordKind::Result | RecordKind::Outcome => format!("Result{child}"),
                RecordKind::Signal => format!("The signal “{}”", record.name),
                RecordKind::Failure => "Error".into(),
                RecordKind::Sleep
                | RecordKind::Wait
                | RecordKind::Decision
                | RecordKind::Restart
                | RecordKind::Children
                | RecordKind::Other
                | _ => return None,
            };
            Some(WholeValue { title, text: json::indented(record.value.as_ref()?.get()) })
        };
        let values = row.records.iter().filter_map(|at| value(&records[*at])).take(VALUES_MAX);
        let reported = row.error.clone().map(|text| WholeValue { title: "Error".into(), text });
        let values = values.chain(reported).collect();
        Some((row, values))
    }
}

/// Says when a task is due that waits without a timeout, and so has the longest delay.
pub fn due_without_timeout(wake: Wake, run_at: Timestamp) -> Option<&'static str> {
    let event = wake.signals.map(|_| "on a signal").or(wake.outcomes.map(|_| "after children"));
    event.filter(|_| run_at > now() + DELAY_MAX / 2)
}

/// [`due_without_timeout`] for templates.
pub(crate) fn due(wake: Serde<Wake>, run_at: &str) -> Option<&'static str> {
    due_without_timeout(wake.0, Timestamp::parse_rfc3339(run_at)?)
}

/// Keeps the first and the last rows, and prefers those that wait or have failed.
fn shortened(rows: Vec<Row>, max: usize) -> Vec<Row> {
    let mut kept: Vec<usize> = (0..rows.len()).rev().collect();
    let middle = FIRST_ROWS..rows.len().saturating_sub(max / 2);
    kept.sort_by_key(|at| {
        (middle.contains(at), rows[*at].state != WAITING, rows[*at].state != FAILED)
    });
    kept.truncate(max);
    kept.sort_unstable();
    let mut next = 0;
    let rows = rows.into_iter().enumerate().filter(|(at, _)| kept.binary_search(at).is_ok());
    rows.map(|(at, row)| Row { skipped: at - std::mem::replace(&mut next, at + 1), ..row })
        .collect()
}

fn listed(items: &[String], separator: &str) -> String {
    match items.split_at(items.len().min(LISTED_MAX)) {
        (all, []) => all.join(separator),
        (first, rest) => format!("{}{separator}{} more", first.join(separator), rest.len()),
    }
}

fn millis(start: Timestamp, end: Timestamp) -> u64 {
    end.as_millis().saturating_sub(start.as_millis())
}

fn now() -> Timestamp {
    Timestamp::from_millis(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0))
}
