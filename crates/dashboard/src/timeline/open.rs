//! Adds the steps that workers have reported, and that have no record.

use ferry_api::{StepDocument, StepState};
use ferry_types::Timestamp;

use super::Row;
use super::fold::{between, title};
use crate::format;

pub(super) fn add(rows: &mut Vec<Row>, step: &StepDocument, now: Timestamp) {
    let start =
        Timestamp::from_millis(step.at.as_millis().saturating_sub(step.duration_ms.unwrap_or(0)));
    let end = if step.state == StepState::Running { now.max(step.at) } else { step.at };
    let name = title(&step.name, step.occurrence);
    // A step with its own retries has a row for its failed tries.
    let known = rows.iter().position(|row| row.method == "run" && row.name == name);
    let at = known.unwrap_or_else(|| {
        rows.push(Row { method: "run", name, times: [start; 2], ..Row::default() });
        rows.len() - 1
    });
    let row = &mut rows[at];
    let tries = if row.failed_tries > 0 {
        row.failed_tries + 1
    } else {
        step.tries.unwrap_or(1).max(1) as usize
    };
    row.detail = match (&step.error, step.state) {
        (Some(error), _) if tries == 1 => format::error_line(error),
        (Some(error), _) => format!("{tries} failed tries: {}", format::error_line(error)),
        (None, StepState::Interrupted) => "It was running when the lease ended.".into(),
        (None, _) if tries == 1 => String::new(),
        (None, _) => format!("try {tries}"),
    };
    (row.state, row.awaited, row.error, row.is_open) =
        (step.state.into(), None, step.error.clone(), true);
    (row.times[1], row.duration) = (end.max(row.times[0]), between(row.times[0], end));
}
