//! Samples of what the cluster decides for its clients: suspects, defaults and stored requests.

use ferry_core::command::{
    Ack, Action, Dequeue, Enqueue, Extend, Idempotency, Nack, NewTask, PutQueue, PutSchedule,
    PutWorker, Settle, Settlement, TaskDefaults, TaskOptions, TaskTypes, Unique,
};
use ferry_core::rejection::OutOfOrder;
use ferry_core::reply::{Dequeued, Enqueued, Lease, Refused};
use ferry_core::row::{QueueRow, Retiming, TaskRow};
use ferry_core::{Command, Entry, Proposal, Rejection};

pub(super) fn check(golden: &mut crate::Golden) {
    let defaults = TaskDefaults {
        max_attempts: Some(1),
        lease_ms: Some(2),
        ttl_ms: Some(3),
        retry: Some(super::RETRY),
        max_lost_leases: Some(4),
        time_limit_ms: Some(5),
        ..TaskDefaults::default()
    };
    let (mut queue, mut worker) = (Box::<PutQueue>::default(), Box::<PutWorker>::default());
    queue.settings.types = Some(Box::new(TaskTypes {
        by_name: [("t".into(), defaults)].into(),
        ..TaskTypes::default()
    }));
    let (mut moved, mut owned) = (queue.clone(), Box::<PutSchedule>::default());
    moved.settings.types.iter_mut().for_each(|it| it.moved = [("t".into(), "q".into())].into());
    owned.settings.declared = Some("{}".into());
    let copy =
        Some(Box::new(TaskDefaults { on_failure: true, on_cancel: true, undo: true, ..defaults }));
    let options = TaskOptions { copy, without: 12, keeps_queue: true, ..TaskOptions::default() };
    let tasks = vec![NewTask { options, ..NewTask::default() }];
    worker.settings.process = "p".into();
    let mut task = NewTask { age_ms: Some(6), ..NewTask::default() };
    task.options.unique =
        Some(Box::new(Unique { age_ms: 7, supersedes: true, ..Unique::default() }));
    let action = Some(Action::Nack(Nack { lost: true, min_delay_ms: 8, ..Nack::default() }));
    let items = vec![Settlement { action, ..Settlement::default() }];
    let action = Some(Action::Extend(Extend { running_ms: Some(9), ..Extend::default() }));
    let settle = vec![Settlement { action, ..Settlement::default() }];
    let ahead = Dequeue { ahead: true, settle, ..Dequeue::default() };
    let action = Some(Action::Ack(Ack { running_ms: Some(3), ..Ack::default() }));
    let ran = Settle { items: vec![Settlement { action, ..Settlement::default() }] };
    let follows = Idempotency { after: vec!["k".into()], ..Idempotency::default() };
    for (name, command, idempotency) in [
        ("command-types", Command::PutQueue(queue), None),
        ("command-moved-type", Command::PutQueue(moved), None),
        ("command-owned-schedule", Command::PutSchedule(owned), None),
        ("command-copy", Command::Enqueue(Enqueue { tasks, ..Enqueue::default() }), None),
        ("command-process", Command::PutWorker(worker), None),
        (
            "command-stored",
            Command::Enqueue(Enqueue { tasks: vec![task], ..Enqueue::default() }),
            Some(follows),
        ),
        ("command-nack-options", Command::Settle(Settle { items }), None),
        ("command-ahead", Command::Dequeue(ahead), None),
        ("command-waiting", Command::Dequeue(Dequeue { waiting: 2, ..Dequeue::default() }), None),
        ("command-ack-running", Command::Settle(ran), None),
    ] {
        let proposals =
            vec![Proposal { command: Some(command), idempotency, audit: None, lookup: None }];
        golden.check((name, Entry { proposals, ..super::tick().1 }));
    }
    golden.check((
        "reply-defaults",
        Enqueued { defaults: Some(Box::new(defaults)), ..Enqueued::default() },
    ));
    let leases = vec![Lease { time_limit_ms: 10, ..Lease::default() }];
    golden.check(("reply-ahead", Dequeued { leases, ..Dequeued::default() }));
    let options = TaskOptions { sources: 11, ..TaskOptions::default() };
    golden.check(("row-task-sources", TaskRow { options, ..TaskRow::default() }));
    let retimings = vec![Retiming { of_declarations: true, ..Retiming::default() }];
    golden.check(("row-queue-declarations", QueueRow { retimings, ..QueueRow::default() }));
    golden.check(("row-task-ahead", TaskRow { is_ahead: true, ..TaskRow::default() }));
    golden.check((
        "rejection-out-of-order",
        Refused { rejection: Some(Rejection::OutOfOrder(OutOfOrder {})) },
    ));
}
