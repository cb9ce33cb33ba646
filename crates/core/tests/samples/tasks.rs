use bytes::Bytes;
use ferry_core::StateName;
use ferry_core::command::{
    ChangeTask, ChangeTasks, OnConflict, Report, Settlement, TaskAction, TaskFilter, TaskOptions,
    Unique,
};
use ferry_core::reply::ExistingTask;
use ferry_core::row::{ReportRow, TaskRow};

use super::options;

pub(super) fn task() -> TaskRow {
    TaskRow {
        id: 91,
        queue: 92,
        state: StateName::Leased.into(),
        priority: 9,
        attempt: 93,
        payload_bytes: 94,
        payload_is_bytes: true,
        enqueued_at_ms: 95,
        index: 96,
        run_at_ms: Some(97),
        token: Some(98),
        started_at_ms: Some(99),
        expires_at_ms: Some(100),
        leased_for_ms: Some(101),
        worker: Some("w".into()),
        finished_at_ms: Some(102),
        options: options(),
        last_error: Some("boom".into()),
        kept_until_ms: Some(105),
        ..TaskRow::default()
    }
}

/// Returns a row with the fields that a running task does not have.
pub(super) fn cancelled_task() -> TaskRow {
    TaskRow {
        id: 131,
        state: StateName::Cancelled.into(),
        options: relations(),
        ttl_ends_at_ms: Some(133),
        held: true,
        waits_for: vec![135],
        lost_leases: 136,
        ..TaskRow::default()
    }
}

pub(super) fn report() -> ReportRow {
    let log = vec!["one".into(), "two".into()];
    let report = Report { progress: Bytes::from_static(b"0.5"), log, output: None };
    ReportRow { task: 137, attempt: 138, at_ms: 139, report, slot: 0 }
}

/// Returns a settlement with a report.
pub(super) fn reporting() -> Settlement {
    let report = Some(Box::new(report().report));
    Settlement { task: 35, report, ..Settlement::default() }
}

pub(super) fn relations() -> TaskOptions {
    TaskOptions {
        ttl_ms: Some(141),
        unique: Some(Box::new(Unique {
            key: "u".into(),
            until_ms: Some(144),
            on_conflict: OnConflict::Replace.into(),
            max_delay_ms: Some(145),
            ..Unique::default()
        })),
        depends_on: vec![142, 143],
        run_on_dependency_failure: true,
        ..TaskOptions::default()
    }
}

pub(super) fn change() -> ChangeTask {
    ChangeTask {
        max_attempts: None,
        retry: None,
        time_limit_ms: None,
        task: 124,
        payload: Some(Bytes::from_static(b"{}")),
        payload_is_bytes: true,
        priority: Some(125),
        run_at_ms: Some(126),
        delay_ms: Some(127),
    }
}

/// Returns a task that an enqueue found under its unique key.
pub(super) fn existing() -> ExistingTask {
    ExistingTask { position: 53, task: 54, row: Some(Box::new(task())) }
}

pub(super) fn change_many() -> ChangeTasks {
    let filter = TaskFilter {
        queue: Some("q".into()),
        state: Some(StateName::Dead.into()),
        worker: Some("w".into()),
        task_type: Some("type".into()),
        key: Some("key".into()),
        labels: [("k".into(), "v".into())].into(),
        error: Some("boom".into()),
        since_at_most_ms: Some(124),
        since_at_least_ms: Some(127),
        ..TaskFilter::default()
    };
    let action = TaskAction::Retry.into();
    ChangeTasks {
        filter,
        action,
        max: Some(125),
        from: Some(super::SWEEP),
        ..ChangeTasks::default()
    }
}
