//! Laws that need no reference, on histories that also have imports, large sizes and an upgrade.
//! The laws about answers, API keys and exports are in `tests/laws` of the repository.

mod archive;
mod declarations;
mod old_levels;
mod options;
mod output;
mod records;
mod sagas;
mod timing;

use std::mem::discriminant;

use ferry_core::command::{
    Ack, Action, ChangeTasks, DeleteLimit, DeleteQueue, PauseQueue, TaskAction, TaskFilter,
};
use ferry_core::{Command, Entry, FORMAT_LEVELS, Machine, Proposal, StateName};
use ferry_types::LogIndex;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use self::options::Options;
use self::timing::Timing;
use crate::checked_machine::CheckedMachine;
use crate::commands::{HOUR_MS, dequeue, leases, proposal, put_worker, set_fair, settle};
use crate::steps::progress::Progress;
use crate::steps::{Step, large};

const QUEUES: [&str; 3] = ["a", "b", "c"];

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 500, max_shrink_time: 30_000, ..crate::config() })]

    #[test]
    fn every_state_loads_and_every_task_ends(
        history in prop::collection::vec(large::step(), 0..=120),
        upgrade_at in 0..20_usize,
        seed: u64,
    ) {
        let machine = run(&history, upgrade_at, seed);
        prop_assert_eq!(work_off(machine), 0, "tasks are stuck");
    }
}

/// The checked machine loads its rows after each entry.
fn run(history: &[Step], upgrade_at: usize, seed: u64) -> Machine {
    let (mut options, mut timing) = (Options::new(seed), Timing::new(seed));
    let (mut checked, mut progress) = (CheckedMachine::default(), Progress::default());
    let (mut clock, mut random) = (0_u64, fastrand::Rng::with_seed(seed));
    let mut declaring = fastrand::Rng::with_seed(seed.rotate_left(1));
    let mut twins = archive::Twins::default();
    let old_level = random.u32(2..*FORMAT_LEVELS.end());
    for (number, step) in history.iter().enumerate() {
        clock = clock.saturating_add_signed(step.clock);
        progress.tasks = checked.machine.next_task().get() - 1;
        progress.schedules = checked.machine.schedules(None, usize::MAX);
        let mut entry = step.entry(clock, &progress);
        if number < upgrade_at {
            entry.level = old_level;
        } else {
            options.add_to(&mut entry);
            timing.add_to(&mut entry);
            declarations::add_to(&mut entry, &mut declaring);
            records::add_to(&mut entry, &checked, &mut random);
            output::add_to(&mut entry, &checked.machine, &mut random);
        }
        // A leader refuses the commands of a higher level.
        let commands = entry.proposals.iter().filter_map(|it| it.command.as_ref());
        if commands.map(old_levels::first_level).all(|level| level <= entry.level) {
            twins.apply(&entry);
            let applied = checked.apply(entry);
            options.check(&checked.machine, &applied);
            timing.check(&checked.machine, &applied);
            declarations::check(&checked.machine);
            records::check(&checked, &applied);
            progress.record(&applied, &step.registered_workers());
        }
    }
    twins.finish();
    checked.restart();
    let machine = std::mem::take(&mut checked.machine);
    checked.restart();
    check_deletion(checked);
    machine
}

/// Deleting all queues leaves nothing of them, although no time passes.
fn check_deletion(mut checked: CheckedMachine) {
    let delete =
        |queue: &str| Command::DeleteQueue(DeleteQueue { queue: queue.into(), force: true });
    let queues = checked.machine.queues(None, usize::MAX);
    let proposals = queues.iter().map(|it| proposal(delete(it.name.as_str()), None)).collect();
    let entry = Entry { level: *FORMAT_LEVELS.end(), node: 1, ..Entry::default() };
    checked.apply(Entry { proposals, ..entry.clone() });
    while checked.machine.next_deadline().is_some_and(|at| at <= checked.machine.now()) {
        checked.apply(entry.clone());
    }
    assert_eq!(checked.rows_of_queues(), 0);
}

/// Lifts all limits, and lets workers run. Returns the number of tasks that do not end.
fn work_off(mut machine: Machine) -> u64 {
    let limits = machine.limits(None, usize::MAX);
    let mut indexes = (1 << 20..).map(LogIndex::new);
    let mut apply = |commands: Vec<Command>, wait_ms| {
        let proposals = commands.into_iter().map(|it| proposal(it, None)).collect();
        let (at_ms, level) = (machine.now().as_millis() + wait_ms, *FORMAT_LEVELS.end());
        let entry = Entry { at_ms, level, proposals, node: 1, ..Entry::default() };
        let applied = machine.apply(indexes.next().expect("the range has no end"), entry);
        applied.outcomes.iter().flat_map(|it| leases(&it.result)).collect::<Vec<_>>()
    };
    apply(QUEUES.map(|queue| set_fair(queue, false)).into(), 0);
    apply(
        QUEUES
            .map(|it| {
                Command::PauseQueue(PauseQueue { queue: it.into(), paused: false, key: None })
            })
            .into(),
        0,
    );
    let names = limits.iter().map(|it| it.name.as_str().into());
    apply(names.map(|limit| Command::DeleteLimit(DeleteLimit { limit })).collect(), 0);
    let register = |zone: &str| {
        put_worker(zone, "", |worker| {
            worker.labels.insert("zone".into(), zone.into());
            worker.resources.extend(["cpu", "gpu"].map(|name| (name.into(), 10_000)));
        })
    };
    apply(["a", "b"].map(register).into(), 0);
    // A workflow may wait for a decision about its dead tasks.
    let filter = TaskFilter { state: Some(StateName::Dead.into()), ..TaskFilter::default() };
    let delete =
        ChangeTasks { filter, action: TaskAction::Delete.into(), ..ChangeTasks::default() };
    for _ in 0..20 {
        apply(vec![Command::ChangeTasks(Box::new(delete.clone()))], HOUR_MS);
        let dequeues = || ["a", "b"].map(|it| Command::Dequeue(dequeue(&QUEUES, Some(it)))).into();
        while let held @ [_, ..] = &apply(dequeues(), 0)[..] {
            apply(vec![settle(held, &Action::Ack(Ack::default()))], 0);
        }
    }
    let counts = machine.queues(None, usize::MAX).into_iter().map(|queue| queue.counts);
    counts.map(|it| it.scheduled + it.blocked + it.ready + it.leased + it.retrying).sum()
}

#[test]
fn each_command_is_generated() {
    // An empty field with the tag of a command is decoded as that command.
    let with_tag = |tag| {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(tag, &Vec::new(), &mut bytes);
        <Proposal as prost::Message>::decode(bytes.as_slice()).ok()?.command
    };
    let mut missing: Vec<Command> = (1..1_000).filter_map(with_tag).collect();
    assert!(missing.iter().any(|it| matches!(it, Command::Import(_))), "{missing:?}");
    // `Twins` propose it, because it carries rows.
    missing.retain(|it| !matches!(it, Command::DropArchived(_)));
    let (mut runner, steps) = (TestRunner::new(crate::config()), large::step());
    for _ in 0..100_000 {
        let step = steps.new_tree(&mut runner).expect("no step is filtered").current();
        for command in
            step.entry(0, &Progress::default()).proposals.into_iter().flat_map(|it| it.command)
        {
            missing.retain(|it| discriminant(it) != discriminant(&command));
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("add {missing:?} to the steps");
}
