use ferry_core::command::{
    DropArchived, FailedTask, Import, Lookup, Record, RunNow, StartChildren, TableLimits,
};
use ferry_core::rejection::{Deferred, StateCounts};
use ferry_core::row::{
    ArchivedRow, Durable, LeftoverRow, PastLeases, QueueRow, ReportRow, SegmentRow, Sums, TaskRow,
    WorkflowRow,
};
use ferry_core::{Command, Entry, Proposal};

use super::tick;
use crate::Golden;

pub(super) fn check(golden: &mut Golden) {
    let row = ArchivedRow {
        task: TaskRow { id: 981, ..TaskRow::default() },
        segment: 982,
        workflow: Some(WorkflowRow { first_task: 981, ..WorkflowRow::default() }.into()),
    };
    let lookup = Lookup { index: 983, rows: vec![row.clone()], tasks: vec![981] };
    let drop = DropArchived { segment: 982, lookup: lookup.clone(), is_last: true, is_early: true };
    let record = Record { summed: 984, ..Record::default() };
    let start = StartChildren { record, ..StartChildren::default() };
    let import = Import { copies: vec![981], ..Import::default() };
    let looked_up =
        Proposal { lookup: Some(lookup.into()), ..Command::RunNow(RunNow { task: 981 }).into() };
    let limits = TableLimits { memory_retention_ms: Some(985), ..TableLimits::default() };
    for (name, proposal) in [
        ("command-drop-archived", Command::DropArchived(drop.into()).into()),
        ("command-import-copies", Command::Import(import).into()),
        ("command-start-summed-children", Command::StartChildren(start.into()).into()),
    ] {
        golden.check((name, Entry { proposals: vec![proposal], ..tick().1 }));
    }
    golden.check(("entry-lookup", Entry { proposals: vec![looked_up], limits, ..tick().1 }));
    golden.check(("reply-deferred-for-lookup", Deferred { needs_lookup: true }));
    golden.check(("row-archived", row));
    let segment = SegmentRow {
        number: 982,
        queue: 986,
        period_ms: 987,
        first_task: 988,
        last_task: 989,
        first_ms: 990,
        last_ms: 991,
        kept_until_ms: 992,
        counts: StateCounts { succeeded: 993, ..StateCounts::default() },
        deletion_index: 994,
        has_ended: true,
    };
    golden.check(("row-segment", segment));
    golden.check(("row-queue-cut", QueueRow { complete_since_ms: 995, ..QueueRow::default() }));
    let past = PastLeases { earlier_reports: 996, is_report_final: true, ..PastLeases::default() };
    let task = TaskRow {
        failed: Some(FailedTask { is_archived: true, ..FailedTask::default() }.into()),
        past_leases: Some(past.into()),
        durable: Some(Durable { summed_with: 997, ..Durable::default() }.into()),
        ..TaskRow::default()
    };
    golden.check(("row-task-of-archived-cause", task));
    golden.check(("row-report-slot", ReportRow { slot: 9, ..ReportRow::default() }));
    let sums = Some(Sums { tasks: 998, succeeded: 999 });
    golden.check(("row-leftover-sums", LeftoverRow { sums, ..LeftoverRow::default() }));
}
