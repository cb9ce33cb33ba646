//! Tables of tasks and of their histories.

use ferry_api::{HistoryItem, ReportDocument, TaskDocument, TaskState, error_summary, error_text};
use ferry_dashboard::timeline::due_without_timeout;

use crate::document::Document;
use crate::output::{self, Table, cell};
use crate::payload;

pub(super) fn logs(reports: &[Document<ReportDocument>]) -> String {
    let mut previous = 0;
    let paragraph = |report: &Document<ReportDocument>| {
        let has_restarted =
            std::mem::replace(&mut previous, report.attempt) > report.attempt.saturating_sub(1);
        let restart = if has_restarted { " after a new start" } else { "" };
        let progress = report
            .progress
            .as_ref()
            .map(|it| format!(", progress {}", payload::shown(it)))
            .unwrap_or_default();
        let head = format!("Attempt {}{restart}, until {}{progress}", report.attempt, report.at);
        let lines = [head]
            .into_iter()
            .chain(report.log.iter().map(|line| format!("  {}", payload::shown_line(line))));
        error_text(&lines.collect::<Vec<_>>().join("\n"))
    };
    reports.iter().map(paragraph).collect::<Vec<_>>().join("\n\n")
}

pub(super) fn history_table(events: &[Document<HistoryItem>]) -> String {
    let headings = ["TIME", "INDEX", "EVENT", "STATE", "ATTEMPT", "NODE", "WORKER", "ERROR"];
    let mut table = Table::new(&headings);
    for event in events {
        table.row(vec![
            event.at.to_string(),
            event.index.to_string(),
            event.word("change"),
            event.word("state"),
            event.attempt.to_string(),
            cell(event.node),
            cell(event.worker.as_ref()),
            cell(event.error.as_deref().map(error_summary)),
        ]);
    }
    table.into_text()
}

/// A heading and the function that returns the cell of a task.
type Column = (&'static str, fn(&Document<TaskDocument>) -> String);

/// Creates a table of tasks. Its columns depend on the state that the command line requests.
pub(super) fn table(tasks: &[Document<TaskDocument>], state: Option<TaskState>) -> Table {
    let mut columns: Vec<Column> = vec![
        ("TASK", |task| task.id.to_string()),
        ("QUEUE", |task| task.queue.to_string()),
        ("TYPE", |task| cell(task.task_type.as_ref())),
        ("ATTEMPT", |task| task.attempt.to_string()),
    ];
    let state_columns: Vec<Column> = match state {
        None => {
            vec![("STATE", |task| task.word("state")), ("AGE", age_in_state), ("DETAILS", details)]
        }
        Some(TaskState::Leased) => vec![
            ("AGE", age_in_state),
            ("WORKER", |task| cell(task.lease.as_ref().and_then(|lease| lease.worker.as_ref()))),
            ("LEASE", |task| cell(task.lease.as_ref().map(|lease| lease.id))),
            ("PROGRESS", progress),
            ("PAYLOAD", |task| payload::summary(task)),
        ],
        Some(TaskState::Dead) => vec![("AGE", age_in_state), ("ERROR", error)],
        Some(TaskState::Retrying) => vec![("DUE", age_in_state), ("ERROR", error)],
        Some(TaskState::Scheduled) => {
            vec![("DUE", age_in_state), ("PAYLOAD", |task| payload::summary(task))]
        }
        Some(
            TaskState::Blocked
            | TaskState::Ready
            | TaskState::Succeeded
            | TaskState::Cancelled
            | TaskState::Expired,
        ) => vec![("AGE", age_in_state), ("PAYLOAD", |task| payload::summary(task))],
    };
    columns.extend(state_columns);
    let headings: Vec<&str> = columns.iter().map(|(heading, _)| *heading).collect();
    let mut table = Table::new(&headings);
    for task in tasks {
        table.row(columns.iter().map(|(_, cell)| cell(task)).collect());
    }
    table
}

/// Returns the beginning of the progress that the current attempt has reported.
fn progress(task: &Document<TaskDocument>) -> String {
    const CHARACTERS_MAX: usize = 20;
    let report = task.report.as_ref().filter(|report| report.attempt == task.attempt);
    let progress = report.and_then(|report| report.progress.as_ref());
    progress.map(|json| output::shorten(&payload::shown(json), CHARACTERS_MAX)).unwrap_or_default()
}

fn error(task: &Document<TaskDocument>) -> String {
    error_summary(task.last_error.as_deref().unwrap_or_default())
}

/// Returns the most important fact about a task in any state.
fn details(task: &Document<TaskDocument>) -> String {
    let worker = task.lease.as_ref().and_then(|lease| lease.worker.as_ref());
    match (task.state, worker) {
        (TaskState::Dead | TaskState::Retrying, _) => error(task),
        (TaskState::Leased, Some(worker)) => format!("worker {worker}"),
        (
            TaskState::Leased
            | TaskState::Scheduled
            | TaskState::Blocked
            | TaskState::Ready
            | TaskState::Succeeded
            | TaskState::Cancelled
            | TaskState::Expired,
            _,
        ) => payload::summary(task),
    }
}

/// Returns the time since a task entered its state, or the time until it is due.
fn age_in_state(task: &Document<TaskDocument>) -> String {
    let now = output::now();
    let since = match task.state {
        TaskState::Scheduled | TaskState::Retrying => {
            let due = task.run_at.unwrap_or(task.enqueued_at);
            if let Some(event) = task.wake.and_then(|wake| due_without_timeout(wake, due)) {
                return event.to_owned();
            }
            return format!("in {}", output::age(due.saturating_since(now)));
        }
        TaskState::Ready => task.run_at,
        TaskState::Blocked => None,
        TaskState::Leased => task.started_at,
        TaskState::Succeeded | TaskState::Dead | TaskState::Cancelled | TaskState::Expired => {
            task.finished_at
        }
    };
    output::age(now.saturating_since(since.unwrap_or(task.enqueued_at)))
}
