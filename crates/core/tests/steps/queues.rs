use ferry_core::command::{
    ChangeTasks, NewTask, PauseQueue, TaskAction, TaskDefaults, TaskFilter, TaskTypes,
};
use ferry_core::{Command, StateName};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{half_seconds, order, queue, retry};

/// Makes a task that of a stored request.
pub(super) fn aged(mut task: NewTask, age_ms: Option<u64>) -> NewTask {
    task.options.unique.iter_mut().for_each(|unique| unique.age_ms = age_ms.unwrap_or(0));
    NewTask { age_ms, ..task }
}

pub(super) fn types() -> impl Strategy<Value = Option<Box<TaskTypes>>> {
    let (count, time) = (|| option::of(0..4_u32), || option::of(half_seconds(1..12)));
    let defaults = (count(), count(), time(), time(), time(), option::of(retry())).prop_map(
        |(max_attempts, max_lost_leases, lease_ms, ttl_ms, time_limit_ms, retry)| TaskDefaults {
            max_attempts,
            lease_ms,
            ttl_ms,
            retry,
            max_lost_leases,
            time_limit_ms,
            ..TaskDefaults::default()
        },
    );
    let by_name = proptest::collection::btree_map(
        select(vec!["t1", "t2"]).prop_map(Into::into),
        defaults,
        0..3,
    );
    option::of(by_name.prop_map(|by_name| Box::new(TaskTypes { by_name, ..TaskTypes::default() })))
}

pub(super) fn queue_command() -> impl Strategy<Value = Command> {
    let actions = vec![
        TaskAction::Cancel,
        TaskAction::Retry,
        TaskAction::RunNow,
        TaskAction::Delete,
        TaskAction::Move,
    ];
    let state = option::weighted(0.3, select(StateName::ALL.to_vec()));
    let key = option::weighted(0.3, order::key()).prop_map(Option::flatten);
    let (task_type, error) =
        (option::weighted(0.3, Just("t1".into())), option::weighted(0.3, Just("oo".into())));
    let filter = (option::weighted(0.9, queue()), state, task_type, key, error).prop_map(
        |(queue, state, task_type, key, error)| {
            let state = state.map(Into::into);
            TaskFilter { queue, state, task_type, key, error, ..TaskFilter::default() }
        },
    );
    prop_oneof![
        3 => (queue(), prop::bool::weighted(0.3))
            .prop_map(|(queue, paused)| Command::PauseQueue(PauseQueue { queue, paused, key: None })),
        2 => (queue(), any::<bool>(), order::key())
            .prop_map(|(queue, paused, key)| Command::PauseQueue(PauseQueue { queue, paused, key })),
        3 => (filter, select(actions), option::of(0..3_u64), any::<[bool; 2]>(), option::of(queue())).prop_map(|(filter, action, max, [force, free_unique_keys], to)| {
            let to = to.filter(|_| action == TaskAction::Move);
            let action = action.into();
            Command::ChangeTasks(Box::new(ChangeTasks { filter, action, max, force, to, free_unique_keys, ..ChangeTasks::default() }))
        }),
        1 => (queue(), any::<[bool; 2]>()).prop_map(|(queue, [force, free_unique_keys])| {
            let filter = TaskFilter { queue: Some(queue), ..TaskFilter::default() };
            let action = TaskAction::Delete.into();
            Command::ChangeTasks(Box::new(ChangeTasks { filter, action, force, free_unique_keys, ..ChangeTasks::default() }))
        }),
    ]
}
