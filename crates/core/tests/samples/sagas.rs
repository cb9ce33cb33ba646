use ferry_core::command::{
    Action, CatchUp, ChangeTasks, Enqueue, FailedTask, NewTask, OldRecords, Outage, PutSchedule,
    Release, Retry, Settle, Settlement, Skipped, Sweep,
};
use ferry_core::rejection::{Obstacle, WrongState};
use ferry_core::reply::{Accepted, Swept};
use ferry_core::row::{CountersRow, Durable, LeftoverRow, TaskRow};
use ferry_core::{Command, Entry, Proposal};

use super::{rows, tick};
use crate::Golden;

pub(crate) fn check(golden: &mut Golden) {
    let skipped = Some(Skipped { failure_tasks: 941, handled: 942, ..Skipped::default() });
    let records = OldRecords::Discard.into();
    let change = ChangeTasks { records, ..ChangeTasks::default() };
    let action = Some(Action::Release(Release { keeps_key: true, ..Release::default() }));
    let items = vec![Settlement { action, ..Settlement::default() }];
    let tasks = vec![NewTask { sender: 943, ..NewTask::default() }];
    let mut schedule = PutSchedule::default();
    schedule.settings.set_catch_up(CatchUp::Outages);
    for (name, command) in [
        ("command-retry-records", Command::Retry(Retry { task: 944, records })),
        ("command-change-tasks-records", Command::ChangeTasks(Box::new(change))),
        ("command-settle-keeps-key", Command::Settle(Settle { items })),
        ("command-enqueue-sender", Command::Enqueue(Enqueue { tasks, ..Enqueue::default() })),
        ("command-put-schedule-outages", Command::PutSchedule(schedule.into())),
    ] {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        golden.check((name, Entry { proposals, ..tick().1 }));
    }
    let outage = Some(Outage { from_ms: 945, until_ms: 946 });
    golden.check(("entry-outage", Entry { outage, process: 931, ..tick().1 }));

    let next = Some(Sweep { skipped, ..Sweep::default() });
    golden.check(("reply-swept-skipped", Swept { skipped, next, ..Swept::default() }));
    golden.check(("reply-overdue", Accepted { is_overdue: true, ..Accepted::default() }));
    let wrong = WrongState { obstacle: Obstacle::Handled.into(), ..WrongState::default() };
    golden.check(("rejection-obstacle", wrong));
    check_rows(golden);
    super::repairs::check(golden);
    super::archive::check(golden);
}

fn check_rows(golden: &mut Golden) {
    let counters = CountersRow { outage_ms: 947, restored_at_ms: 948, ..CountersRow::default() };
    golden.check(("row-counters-outage", CountersRow { outage_until_ms: 957, ..counters }));
    let task = TaskRow { keeps_key: true, has_started: true, outlasts_limit: true, ..rows().task };
    let task = TaskRow { outage_at_start_ms: 949, outage_at_expiry_ms: 950, ..task };
    golden.check(("row-task-started", task));
    let durable = Durable { guardian: 951, is_within_handler: true, ..Durable::default() };
    golden.check(("row-durable-ward", Durable { step_index: 952, outcome_index: 953, ..durable }));
    golden.check(("row-failed-guardian", FailedTask { guardian: 954, ..FailedTask::default() }));
    let leftover = LeftoverRow { dead_before: 955, guardian: 956, ..LeftoverRow::default() };
    golden.check(("row-leftover-wards", leftover));
}
