//! A bulk operation does what its dry run has said, once for each task, and accounts for the rest.

use std::collections::BTreeSet;

use ferry_core::command::{
    Ack, Action, ChangeTask, ChangeTasks, Nack, Plan, RetryFrom, Skipped, Sweep, TaskAction,
    TaskFilter,
};
use ferry_core::reply::Swept;
use ferry_core::{Change, Command, Direction, EventName, Machine, Reply, StateName};
use ferry_types::TaskId;

use crate::Node;
use crate::commands::{HOUR_MS, enqueue, settle, task};

/// Returns a node whose queue has more tasks than a step visits, in many states.
fn mixed(random: &mut fastrand::Rng) -> Node {
    let mut node = Node::new();
    for _ in 0..2 {
        node.accept(enqueue("q", (0..700).map(|_| task(|it| it.task_type = Some("a".into())))));
    }
    for _ in 0..13 {
        let action = match random.u8(..14) {
            0 => None,
            1 => Some(Action::Nack(Nack { delay_ms: Some(HOUR_MS), ..Nack::default() })),
            2..8 => Some(Action::Nack(Nack { dead: true, ..Nack::default() })),
            _ => Some(Action::Ack(Ack::default())),
        };
        let leases = node.lease("q");
        node.apply(action.map(|action| settle(&leases, &action)));
    }
    node
}

/// Plans a step as the leader does, which ends some plans early.
fn plan(machine: &Machine, change: &mut ChangeTasks, length: usize) -> Plan {
    change.from.get_or_insert(Sweep { before: machine.next_task().get(), ..Sweep::default() });
    let mut plan = machine.plan_change(change).expect("the queue exists");
    plan.truncate(length);
    for planned in plan.tasks.iter_mut().filter(|it| it.skip.is_none()) {
        let id = TaskId::new(planned.task);
        let index = machine.task(id).expect("the task exists").index.get();
        match change.action() {
            TaskAction::Copy => planned.copy = machine.copy_of(id).map(|(copy, _)| copy.into()),
            TaskAction::Retry
            | TaskAction::Cancel
            | TaskAction::RunNow
            | TaskAction::Delete
            | TaskAction::Move
            | TaskAction::Set => {
                planned.retry =
                    Some(RetryFrom { task: id.get(), index, ..RetryFrom::default() }.into());
            }
        }
    }
    plan
}

fn preview(machine: &Machine, mut change: ChangeTasks) -> (Vec<TaskId>, Swept) {
    let mut all = Vec::new();
    loop {
        let plan = plan(machine, &mut change, usize::MAX);
        let (ids, swept) = machine.preview_change(&change, &plan);
        all.extend(ids);
        change.from = swept.next;
        if swept.next.is_none() {
            return (all, swept);
        }
    }
}

#[test]
fn changed_and_skipped_tasks_add_up_as_in_the_dry_run() {
    use TaskAction::{Cancel, Copy, Retry, RunNow, Set};
    for seed in 0..18 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut node = mixed(&mut random);
        let action = [Set, Copy, Retry, Set, Cancel, RunNow][seed as usize % 6];
        let states = [None, None, Some(StateName::Dead), Some(StateName::Succeeded)];
        let filter = TaskFilter {
            state: states[random.usize(..4)].map(Into::into),
            ..TaskFilter::default()
        };
        let set = ChangeTask {
            max_attempts: Some(7),
            delay_ms: random.bool().then_some(9),
            ..Default::default()
        };
        let mut change = ChangeTasks {
            filter: filter.clone(),
            action: action.into(),
            max: (random.u8(..4) == 0).then_some(150),
            set: (action == Set).then(|| set.into()),
            plan: matches!(action, Copy | Retry).then(Plan::default),
            ..ChangeTasks::default()
        };
        let (planned, expected) = preview(node.machine(), change.clone());
        let matched =
            node.machine().task_ids(&filter, Direction::Ascending, None, usize::MAX, |_| true);
        let matched = matched.expect("the filter names no queue").0.len() as u64;

        let mut changed = Vec::new();
        let swept = loop {
            if change.plan.is_some() {
                change.plan = Some(plan(node.machine(), &mut change, random.usize(100..1_500)));
            }
            let mut applied = node.accept(Command::ChangeTasks(change.clone().into()));
            for change in &applied.changes {
                let Change::PutEvents(row) = change else { continue };
                changed.extend(row.events.iter().map(|event| {
                    if event.event() == EventName::Enqueued {
                        let copy = node.machine().task(TaskId::new(event.task)).expect("it exists");
                        copy.options.labels["copy_of"].parse().expect("the label is an id")
                    } else {
                        TaskId::new(event.task)
                    }
                }));
            }
            let Ok(Reply::TasksChanged(swept)) = applied.outcomes.remove(0).result else {
                unreachable!()
            };
            change.from = swept.next;
            if swept.next.is_none() {
                break swept;
            }
            node.checked.restart();
        };
        assert_eq!(changed, planned, "seed {seed}");
        assert_eq!(BTreeSet::from_iter(&changed).len() as u64, swept.tasks, "seed {seed}");
        assert_eq!(swept.skipped, expected.skipped, "seed {seed}");
        let skipped: u64 =
            Skipped::counts_mut(&mut swept.skipped.unwrap_or_default()).map(|it| *it).iter().sum();
        if filter.state.is_some() && change.max.is_none() {
            assert_eq!(swept.tasks + skipped, matched, "seed {seed}");
        }
    }
}

#[test]
fn a_task_that_has_changed_since_its_plan_is_planned_again() {
    let mut node = Node::new();
    node.accept(enqueue("q", [task(|_| {})]));
    let leases = node.lease("q");
    node.accept(settle(&leases, &Action::Nack(Nack { dead: true, ..Nack::default() })));
    let mut change = ChangeTasks { action: TaskAction::Retry.into(), ..ChangeTasks::default() };
    change.plan = Some(plan(node.machine(), &mut change, 9));
    node.accept(crate::commands::set_priority(1, 9));
    let Ok(Reply::TasksChanged(swept)) = node.run(Command::ChangeTasks(change.into())) else {
        unreachable!()
    };
    assert_eq!(
        (swept.tasks, swept.next.map(|it| it.after), node.state(1)),
        (0, Some(0), Some(StateName::Dead))
    );
}
