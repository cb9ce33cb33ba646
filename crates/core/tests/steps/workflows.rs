use bytes::Bytes;
use ferry_core::Command;
use ferry_core::command::{
    CancelWorkflow, NewTask, OnConflict, SubmitWorkflow, TaskOptions, Unique, WorkflowOptions,
    WorkflowTask,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{half_seconds, order, queue};

/// Generates a command that submits a workflow, usually without a cycle, or cancels one.
pub(super) fn workflow_command() -> impl Strategy<Value = Command> {
    let submit = submission().prop_map(Command::SubmitWorkflow);
    let cancel = (0..8_u64)
        .prop_map(|workflow| Command::CancelWorkflow(CancelWorkflow { workflow, from: None }));
    prop_oneof![4 => submit, 2 => cancel]
}

pub(super) fn submission() -> impl Strategy<Value = SubmitWorkflow> {
    let after = prop_oneof![1 => Just(Vec::new()), 2 => vec(0..5_u32, 1..3)];
    let task =
        (queue(), relations(), after, order::key(), 0..20_usize, half_seconds(0..3), 0..10_u32);
    let task = task.prop_map(|(queue, relations, after, key, bytes, delay_ms, priority)| {
        let (unique, depends_on, run_on_dependency_failure) = relations;
        let task = NewTask {
            payload: Bytes::from(vec![b'x'; bytes]),
            delay_ms,
            priority,
            options: TaskOptions {
                unique: unique.map(Box::new),
                depends_on,
                run_on_dependency_failure,
                key,
                ..TaskOptions::default()
            },
            ..NewTask::default()
        };
        WorkflowTask { task_ref: String::new(), queue, task, after }
    });
    let options = any::<(bool, bool)>().prop_map(|(keep_results, wait_for_retry)| {
        Box::new(WorkflowOptions {
            name: "n".into(),
            keep_results,
            wait_for_retry,
            on_failure: None,
        })
    });
    let options = option::weighted(0.7, options);
    let tasks = (vec(task, 1..5), prop::bool::weighted(0.9), any::<bool>(), options);
    tasks.prop_map(|(mut tasks, is_acyclic, create_queues, options)| {
        for (position, task) in (0..).zip(&mut tasks) {
            task.task_ref = format!("r{position}");
            if is_acyclic {
                task.after.retain(|after| *after < position);
            }
        }
        SubmitWorkflow { tasks, create_queues, options }
    })
}

/// Converts offsets of tasks and workflows to ids.
pub(super) fn with_ids(command: &Command, tasks: u64) -> Command {
    let mut command = command.clone();
    if let Command::SubmitWorkflow(submit) = &mut command {
        for id in submit.tasks.iter_mut().flat_map(|task| &mut task.task.options.depends_on) {
            *id = tasks.saturating_sub(*id);
        }
    }
    if let Command::Import(import) = &mut command {
        for id in import.tasks.iter_mut().flat_map(|it| &mut it.task.task.options.depends_on) {
            *id = tasks.saturating_sub(*id);
        }
    }
    if let Command::CancelWorkflow(cancel) = &mut command {
        cancel.workflow = tasks.saturating_sub(cancel.workflow);
    }
    command
}

/// Generates a unique key, offsets of dependencies, and whether to run if they fail.
pub(super) fn relations() -> impl Strategy<Value = (Option<Unique>, Vec<u64>, bool)> {
    let until_ms = option::of(half_seconds(1..20));
    let on_conflict = select(vec![OnConflict::Reject, OnConflict::Return, OnConflict::Replace]);
    let max_delay_ms = option::of(half_seconds(0..10));
    let unique = (select(vec!["u1", "u2"]), until_ms, on_conflict, max_delay_ms).prop_map(
        |(key, until_ms, on_conflict, max_delay_ms)| Unique {
            key: key.into(),
            until_ms,
            on_conflict: on_conflict.into(),
            max_delay_ms,
            ends: 0,
            ..Unique::default()
        },
    );
    let depends_on = prop_oneof![4 => Just(Vec::new()), 1 => vec(0..6_u64, 1..3)];
    (option::weighted(0.15, unique), depends_on, any::<bool>())
}
