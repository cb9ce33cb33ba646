use ferry_core::command::{LogOut, QueueSettings, RetryFrom, RunSchedule};
use ferry_core::row::{CountersRow, LeaderRow, LogoutsRow};
use ferry_core::{Command, Entry};

use super::{rows, tick};
use crate::Golden;

pub(crate) fn check(golden: &mut Golden) {
    golden.check(("entry-process", Entry { process: 931, ..tick().1 }));
    let counters = CountersRow { process: 932, process_index: 933, ..CountersRow::default() };
    let counters = CountersRow { cluster_number: 934, first_numbered_task: 935, ..counters };
    golden.check(("row-counters-process", counters));
    let leader = LeaderRow { process: 936, previous_index: 937, ..LeaderRow::default() };
    golden.check(("row-leader-process", leader));
    let mut task = rows().task;
    (task.options.job_key, task.options.is_orphan) = (Some("t1:938".into()), true);
    golden.check(("row-task-job-key", task));
    let run = Command::RunSchedule(RunSchedule { schedule: "s".into() });
    for (name, command) in [
        ("command-run-schedule", run),
        ("command-log-out", Command::LogOut(LogOut { end_ms: 939 })),
    ] {
        golden.check((name, Entry { proposals: vec![command.into()], ..tick().1 }));
    }
    let returning = Command::RetryFrom(RetryFrom { returns: true, ..RetryFrom::default() }.into());
    golden.check(("command-return-from", Entry { proposals: vec![returning.into()], ..tick().1 }));
    golden.check(("settings-sealed", QueueSettings { sealed: true, ..QueueSettings::standard() }));
    golden.check(("row-logouts", LogoutsRow { ends_ms: vec![940], all_until_ms: 941 }));
    super::sagas::check(golden);
}
