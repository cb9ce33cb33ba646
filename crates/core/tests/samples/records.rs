//! Records, signals and children.

use ferry_core::command::{
    Action, Enqueue, Extend, FailedTask, Import, ImportedTask, NewTask, Pipeline, Record, Release,
    RetryChildren, RetryFrom, RoomWait, Settle, Settlement, Signal, Stage, StartChildren,
    StartOver, Wake,
};
use ferry_core::rejection::{KeyNotOwned, RecordsFull, TaskBusy};
use ferry_core::reply::{Accepted, Refused};
use ferry_core::row::{
    Durable, LeftoverRow, Life, PastLeases, QueueRow, RecordRow, RecordSpan, StoredReply, TaskRow,
};
use ferry_core::{Command, Rejection, Reply};

const WAKE: Wake = Wake { signals: 11, outcomes: 12 };

pub(crate) fn check(golden: &mut crate::Golden) {
    super::decisions::check(golden);
    super::output::check(golden);
    super::api_keys::check(golden);
    check_commands(golden);
    check_lives(golden);
    let durable = Durable {
        further_children: 0,
        further_outcomes: 0,
        guardian: 0,
        is_within_handler: false,
        step_index: 0,
        outcome_index: 0,
        generation: 0,
        debtor: None,
        pipeline: None,
        records: 1,
        bytes: 2,
        signals: 3,
        signal_bytes: 4,
        children: 5,
        outcomes: 6,
        waits: true,
        wake: WAKE,
        parent: 7,
        child: 8,
        owes_outcome: true,
        room: None,
        notes: 0,
        note_bytes: 0,
        ancestor_undoes: false,
        refused_token: 0,
        summed_with: 0,
    };
    golden.check((
        "row-durable-room",
        Durable { room: Some(RoomWait { generation: 9, ..RoomWait::default() }), ..durable },
    ));
    let (mut stage, mut pipeline) = (Stage::default(), Pipeline::default());
    (stage.depth, stage.id, pipeline.queue, pipeline.stage) = (9, 10, 11, 12);
    golden.check(("row-durable-pipeline", Durable { pipeline: Some(pipeline), ..durable }));
    golden
        .check(("row-queue-places", QueueRow { places: [(12, 13)].into(), ..QueueRow::default() }));
    let stage = Some(stage);
    let room = Some(RoomWait { generation: 0, stage, kibibytes: 16 });
    golden.check(("row-durable-stage", Durable { debtor: stage, room, ..durable }));
    golden.check(("row-durable-refused", Durable { refused_token: 9, ..durable }));
    golden.check(("row-durable-generation", Durable { generation: 8, ..durable }));
    golden.check((
        "row-task-durable",
        TaskRow { durable: Some(Box::new(durable)), ..TaskRow::default() },
    ));
    golden.check(("row-record", RecordRow { task: 21, number: 22, record: record() }));
    golden.check(("row-leftover", LeftoverRow { task: 23, records: 24, ..LeftoverRow::default() }));
    golden.check((
        "reply-signalled",
        StoredReply { reply: Some(Reply::Signalled(Accepted::default())) },
    ));
    for (name, rejection) in [
        ("rejection-records-full", Rejection::RecordsFull(RecordsFull { task: 25, signals: true })),
        ("rejection-task-busy", Rejection::TaskBusy(TaskBusy { task: 26 })),
        ("rejection-key-not-owned", Rejection::KeyNotOwned(KeyNotOwned { unique: "u".into() })),
    ] {
        golden.check((name, Refused { rejection: Some(rejection) }));
    }
}

fn check_commands(golden: &mut crate::Golden) {
    let settle = |action| {
        Command::Settle(Settle {
            items: vec![Settlement { action: Some(action), ..Settlement::default() }],
        })
    };
    let import = |records, wake| {
        Command::Import(Import {
            tasks: vec![ImportedTask { records, wake, ..ImportedTask::default() }],
            ..Import::default()
        })
    };
    let signal = Signal {
        task: 13,
        queue: "q".into(),
        unique: Some("u".into()),
        name: "n".into(),
        value: "1".into(),
    };
    let start =
        StartChildren { task: 14, token: 15, record: record(), enqueue: Enqueue::default() };
    for (name, command) in [
        (
            "command-append",
            settle(Action::Extend(Extend { records: vec![record()], ..Extend::default() })),
        ),
        (
            "command-wait",
            settle(Action::Release(Release { wake: Some(WAKE), ..Release::default() })),
        ),
        (
            "command-append-digest",
            settle(Action::Extend(Extend {
                records: vec![Record { digest: "d".into(), ..record() }],
                ..Extend::default()
            })),
        ),
        ("command-import-note", import(vec![Record { is_note: true, ..record() }], None)),
        ("command-signal", Command::Signal(Box::new(signal))),
        ("command-start-children", Command::StartChildren(Box::new(start))),
        ("command-import-records", import(vec![record()], None)),
        ("command-import-wait", import(Vec::new(), Some(WAKE))),
    ] {
        golden.check((name, super::entry(command)));
    }
}

/// Retries, new beginnings and cancellations.
fn check_lives(golden: &mut crate::Golden) {
    let counts = Durable { notes: 1, note_bytes: 2, ..Durable::default() };
    let life = Life { began_at_ms: 3, first_child: 4, first_record: 5, inherited: 6, ignored: 7 };
    let records = Some(RecordSpan { first: 8, count: 9, inherited: 10 });
    let failed = FailedTask { cancelled: true, ..FailedTask::default() };
    golden.check(("row-durable-notes", counts));
    golden.check((
        "row-past-life",
        PastLeases { overcome_failures: 11, life: Some(life), ..PastLeases::default() },
    ));
    let unique =
        Some(Box::new(ferry_core::command::Unique { key: "k".into(), ..Default::default() }));
    golden.check(("row-former-unique-key", PastLeases { unique, ..PastLeases::default() }));
    let undo = ferry_core::command::TaskOptions { undo: true, ..Default::default() };
    golden.check(("row-undo", undo));
    golden.check(("row-ancestor-undoes", Durable { ancestor_undoes: true, ..Durable::default() }));
    let undone = ferry_core::rejection::WrongState { is_undone: true, ..Default::default() };
    golden.check(("row-undone-state", undone));
    golden.check(("row-failed-records", FailedTask { records, ..failed.clone() }));
    golden.check((
        "row-leftover-first",
        LeftoverRow { task: 12, records: 13, first: 14, ..LeftoverRow::default() },
    ));

    let mut task = NewTask::default();
    task.options.on_cancel = true;
    let enqueue = Enqueue { tasks: vec![task], ..Enqueue::default() };
    let children = StartChildren { enqueue: enqueue.clone(), ..StartChildren::default() };
    let tasks = vec![ImportedTask { failed: Some(Box::new(failed)), ..ImportedTask::default() }];
    let retry = RetryChildren { task: 15, token: 16, children: vec![17] };
    let from = RetryFrom {
        task: 18,
        step: "s".into(),
        occurrence: 19,
        index: 20,
        first: 21,
        children: vec![22],
        returns: false,
    };
    let start = StartOver {
        task: 23,
        token: 24,
        payload: "1".into(),
        taken: vec![25],
        read: Some(counts),
        signals: vec![record()],
    };
    for (name, command) in [
        ("command-on-cancel", Command::Enqueue(enqueue)),
        ("command-children-on-cancel", Command::StartChildren(Box::new(children))),
        ("command-import-cancelled", Command::Import(Import { tasks, ..Import::default() })),
        ("command-retry-children", Command::RetryChildren(retry)),
        ("command-retry-from", Command::RetryFrom(Box::new(from))),
        ("command-start-over", Command::StartOver(Box::new(start))),
    ] {
        golden.check((name, super::entry(command)));
    }
}

fn record() -> Record {
    Record {
        kind: 7,
        name: "n".into(),
        occurrence: 1,
        value: "2".into(),
        at_ms: 3,
        duration_ms: Some(4),
        child: 5,
        task: 8,
        count: 9,
        state: 6,
        error: "e".into(),
        omitted: true,
        ..Record::default()
    }
}
