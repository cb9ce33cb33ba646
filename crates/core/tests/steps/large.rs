//! Steps that the reference does not model: imports, signals, children, and sizes at which an entry
//! leaves work to later ones.

use ferry_core::Command;
use ferry_core::command::{
    DeadLetter, DeadTask, Import, ImportedTask, Load, LogOut, RecordBackup, RecordBorrowing,
    RetryChildren, RunSchedule, StartChildren, SubmitWorkflow, TaskIdentity, WorkflowTask,
};
use ferry_types::limits::{
    DEPENDENCIES_MAX, DUE_PER_ENTRY_MAX, LARGE_ROW_BYTES, LOCK_CLASSES_MAX,
    SWEPT_TASKS_PER_ENTRY_MAX,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{RandomCommand, Step, TaskCommand, queue, workflows};

/// Generates the steps of the model test, with further commands in some of them.
pub(crate) fn step() -> impl Strategy<Value = Step> {
    let backup = Command::RecordBackup(RecordBackup { taken_at_ms: 1 });
    let command = prop_oneof![
        30 => import().prop_map(RandomCommand::Plain),
        5 => workflow().prop_map(|it| RandomCommand::Plain(Command::SubmitWorkflow(it))),
        30 => (0..3_u64).prop_map(|offset| RandomCommand::TaskCommand(TaskCommand::Retry, offset)),
        5 => large_rows(),
        1 => crowd(),
        20 => Just(RandomCommand::Plain(Command::Signal(Box::default()))),
        40 => children(),
        10 => Just(RandomCommand::Plain(Command::RetryChildren(RetryChildren::default()))),
        10 => Just(RandomCommand::Plain(Command::RetryFrom(Box::default()))),
        10 => Just(RandomCommand::Plain(Command::StartOver(Box::default()))),
        2 => Just(RandomCommand::Plain(backup)),
        4 => prop_oneof![
            (0..100_000_u64).prop_map(|end_ms| Command::LogOut(LogOut { end_ms })),
            (1..4).prop_map(|it| Command::RunSchedule(RunSchedule { schedule: format!("s{it}") })),
        ].prop_map(RandomCommand::Plain),
        2 => option::of(0..3_u64).prop_map(|tasks| {
            let since = tasks.map(|tasks| Load { tasks, growth_bytes: 1 });
            RandomCommand::Plain(Command::RecordBorrowing(RecordBorrowing { since }))
        }),
    ];
    let extra = option::weighted(0.9, (command, option::of(super::key())));
    (super::step(), extra, select(vec![0, 2 * LARGE_ROW_BYTES])).prop_map(
        |(mut step, extra, bytes)| {
            step.commands.extend(extra);
            step.limits.table_bytes_max = bytes;
            step
        },
    )
}

/// Generates a workflow whose last task may depend on many further ones.
fn workflow() -> impl Strategy<Value = SubmitWorkflow> {
    let further = select(vec![0, 0, 0, 0, DEPENDENCIES_MAX - 1, DEPENDENCIES_MAX + 1]);
    (workflows::submission(), further, queue()).prop_map(|(mut submit, further, queue)| {
        let mut last = submit.tasks.pop().expect("a workflow has a task");
        last.after.extend((submit.tasks.len() as u32..).take(further));
        let part = |n| WorkflowTask {
            task_ref: format!("p{n}"),
            queue: queue.clone(),
            ..WorkflowTask::default()
        };
        submit.tasks.extend((0..further).map(part).chain([last]));
        submit
    })
}

fn import() -> impl Strategy<Value = Command> {
    let dead = DeadTask { attempt: 2, last_error: Some("boom".repeat(9)) };
    let letter = queue().prop_map(|from| DeadLetter { from, attempts: 1, last_error: None });
    let past = (option::of(Just(dead)), option::weighted(0.2, letter), any::<bool>());
    (workflow(), vec(past, 1..4), any::<bool>(), 0..8_u64).prop_map(
        |(submit, mut pasts, is_workflow, export)| {
            let SubmitWorkflow { tasks, create_queues, options } = submit;
            let is_workflow = is_workflow || tasks.len() >= DEPENDENCIES_MAX;
            let imported = |(position, mut task): (usize, WorkflowTask)| {
                let (dead, dead_letter, follows_moves) = pasts.pop().unwrap_or_default();
                task.task.options.follows_moves = follows_moves;
                let original = TaskIdentity { task: position as u64, enqueued_at_ms: export };
                ImportedTask {
                    task,
                    original,
                    dead,
                    dead_letter,
                    original_dependencies: Vec::new(),
                    failed: None,
                    records: Default::default(),
                    wake: None,
                }
            };
            let mut tasks: Vec<_> = tasks.into_iter().enumerate().rev().map(imported).collect();
            tasks.reverse();
            Command::Import(Import {
                copies: Vec::new(),
                tasks,
                is_workflow,
                create_queues,
                workflow_options: options,
            })
        },
    )
}

/// `laws::records` chooses the parent, and the task of each signal.
fn children() -> impl Strategy<Value = RandomCommand> {
    super::enqueue().prop_map(|(enqueue, _)| {
        let start = StartChildren { enqueue, ..StartChildren::default() };
        RandomCommand::Plain(Command::StartChildren(Box::new(start)))
    })
}

fn large_rows() -> impl Strategy<Value = RandomCommand> {
    super::enqueue().prop_map(|(mut enqueue, sizes)| {
        let labels = (0..LARGE_ROW_BYTES / 64).map(|n| (n.to_string(), String::new()));
        enqueue.tasks[0].options.labels.extend(labels);
        RandomCommand::Enqueue(enqueue, sizes)
    })
}

/// Generates more tasks of different types than an entry expires or sweeps, or a lock admits.
fn crowd() -> impl Strategy<Value = RandomCommand> {
    (super::enqueue(), any::<bool>()).prop_map(|((mut enqueue, _), shares_lock)| {
        let mut task = enqueue.tasks.remove(0);
        (task.options.unique, task.options.key) = (None, None);
        task.options.locks.extend(shares_lock.then(|| "l".into()));
        let count = DUE_PER_ENTRY_MAX.max(SWEPT_TASKS_PER_ENTRY_MAX).max(LOCK_CLASSES_MAX);
        enqueue.tasks = vec![task; count + 1];
        for (number, task) in enqueue.tasks.iter_mut().enumerate() {
            task.options.task_type = Some(number.to_string());
        }
        RandomCommand::Enqueue(enqueue, Vec::new())
    })
}
