use ferry_core::command::{
    ChangeTask, ChangeTasks, Enqueue, LimitSettings, PauseQueue, Plan, PlannedTask, RetryFrom,
    RetryPolicy, Skipped, SkippedTask, TaskAction, TaskSkipReason,
};
use ferry_core::reply::Swept;
use ferry_core::{Command, Entry, Proposal};

use super::tick;
use crate::Golden;

pub(super) fn check(golden: &mut Golden) {
    let pause = PauseQueue { queue: "q".into(), paused: true, key: Some("k".into()) };
    let retry = Some(RetryPolicy { initial_ms: 961, ..RetryPolicy::default() });
    let change = ChangeTask {
        max_attempts: Some(962),
        retry,
        time_limit_ms: Some(963),
        ..Default::default()
    };
    let set = ChangeTasks {
        action: TaskAction::Set.into(),
        set: Some(change.clone().into()),
        ..Default::default()
    };
    let tasks = vec![PlannedTask {
        task: 964,
        skip: Some(TaskSkipReason::NeedsWorkflow.into()),
        retry: Some(RetryFrom { task: 964, ..RetryFrom::default() }.into()),
        copy: Some(Enqueue { queue: "q".into(), ..Enqueue::default() }.into()),
    }];
    let plan = Some(Plan { tasks, next: Some(965) });
    let copy = ChangeTasks { action: TaskAction::Copy.into(), plan, ..ChangeTasks::default() };
    for (name, command) in [
        ("command-pause-key", Command::PauseQueue(pause)),
        ("command-change-task-options", Command::ChangeTask(change.into())),
        ("command-change-tasks-set", Command::ChangeTasks(set.into())),
        ("command-change-tasks-plan", Command::ChangeTasks(copy.into())),
    ] {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        golden.check((name, Entry { proposals, ..tick().1 }));
    }
    let mut skipped = Skipped::default();
    skipped.counts_mut().into_iter().zip(966..).for_each(|(field, count)| *field = count);
    let examples = vec![SkippedTask { task: 973, reason: TaskSkipReason::NoSuchStep.into() }];
    golden.check((
        "reply-swept-reasons",
        Swept { skipped: Some(skipped), examples, ..Swept::default() },
    ));
    golden.check(("row-limit-paused", LimitSettings { paused: true, ..LimitSettings::default() }));
}
