//! The budget of an entry.
//!
//! An entry may cost [`PARTS`]. Its largest atomic command may add the size of the tasks that it
//! contains or names: their lists once per task, and their locks and limits once per operation.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Sum;
use std::ops::Add;

use ferry_core::Command;
use ferry_core::command::{Enqueue, NewTask, Step};
use ferry_types::limits::WORK_STEPS_MAX;

const PARTS: Cost = Cost::new(5 * WORK_STEPS_MAX, 48 << 20, 250_000);
/// An operation on a task without lists.
const TASK: Cost = Cost::new(100, 8 << 10, 30);
/// A lock of the task in an operation.
const LOCK: Cost = Cost::new(50, 512, 3);
/// A named limit that applies to the task in an operation.
const LIMIT: Cost = Cost::new(12, 64, 2);
/// A label, lock, dependency or requirement of a task.
const ITEM: Cost = Cost::new(25, 768, 6);
/// 16 bytes of the texts in these lists.
const TEXT: Cost = Cost::new(2, 64, 0);
/// Maximum ratio of the costs if the input grows tenfold.
const GROWTH_MAX: u64 = 15;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) steps: u64,
    pub(crate) bytes: u64,
    pub(crate) allocations: u64,
}

impl Cost {
    pub(crate) const fn new(steps: u64, bytes: u64, allocations: u64) -> Self {
        Self { steps, bytes, allocations }
    }

    const fn times(self, count: usize) -> Self {
        let count = count as u64;
        Self::new(self.steps * count, self.bytes * count, self.allocations * count)
    }

    /// Returns the budget of an entry whose commands have these allowances.
    pub(crate) fn budget(allowances: impl Iterator<Item = Self>) -> Self {
        PARTS + allowances.max_by_key(|allowance| allowance.steps).unwrap_or_default()
    }

    pub(crate) const fn is_within(self, max: Self) -> bool {
        self.steps <= max.steps && self.bytes <= max.bytes && self.allocations <= max.allocations
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let allocations = self.allocations + other.allocations;
        Self::new(self.steps + other.steps, self.bytes + other.bytes, allocations)
    }
}

impl Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), Add::add)
    }
}

/// Compares the cost of an input with that of one that is ten times as large.
pub(crate) fn assert_linear(name: &str, small: Cost, large: Cost) {
    assert!(
        large.steps <= GROWTH_MAX * small.steps && large.bytes <= GROWTH_MAX * small.bytes,
        "the cost of {name} grows from {small:?} to {large:?}"
    );
}

/// The allowance for one task.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    lists: Cost,
    locks: Cost,
}

impl Size {
    fn of(task: &NewTask, siblings: usize) -> Self {
        let (options, required) = (&task.options, task.requirements.as_ref());
        let pairs = options.labels.iter().chain(required.into_iter().flat_map(|it| &it.selector));
        let pairs = pairs.map(|(name, value)| name.len() + value.len());
        let texts = pairs.chain(options.locks.iter().map(String::len));
        let items = texts.clone().count() + options.depends_on.len() + siblings;
        let lists = ITEM.times(items) + TEXT.times(texts.sum::<usize>() / 16);
        Self { lists, locks: LOCK.times(options.locks.len()) }
    }

    /// Returns the sizes of the tasks that an enqueue or a workflow contains.
    pub(crate) fn contained(command: &Command) -> Vec<Self> {
        if let Command::Enqueue(enqueue) = command {
            enqueue.tasks.iter().map(|task| Self::of(task, 0)).collect()
        } else if let Command::SubmitWorkflow(workflow) = command {
            workflow.tasks.iter().map(|it| Self::of(&it.task, it.after.len())).collect()
        } else {
            Vec::new()
        }
    }
}

/// The sizes of all tasks by id, and the number of limits that apply to each.
#[derive(Default)]
pub(crate) struct Sizes {
    pub(crate) tasks: BTreeMap<u64, Size>,
    pub(crate) limits: usize,
}

impl Sizes {
    /// Returns the cost by which a command may exceed the budget of the parts.
    pub(crate) fn allowance(&self, command: &Command) -> Cost {
        let operation = |size: Size| TASK + size.locks + LIMIT.times(self.limits);
        let size = |id: &u64| self.tasks.get(id).copied().unwrap_or_default();
        let named = named(command);
        let contained = Size::contained(command).into_iter().map(|it| operation(it) + it.lists);
        let operations = named.iter().map(size).map(operation);
        let lists = BTreeSet::from_iter(&named).into_iter().map(|id| size(id).lists);
        contained.chain(operations).chain(lists).sum()
    }
}

/// Returns the task of each operation of a command. A unique key is the id of its owner.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other commands get no allowance")]
fn named(command: &Command) -> Vec<u64> {
    let owners = |enqueue: &Enqueue| -> Vec<u64> {
        let keys = enqueue.tasks.iter().filter_map(|task| task.options.unique.as_ref());
        keys.filter_map(|unique| unique.key.parse().ok()).collect()
    };
    let of_step = |step: &Step| match step {
        Step::Enqueue(enqueue) => owners(enqueue),
        Step::Ack(ack) => vec![ack.task],
        Step::Nack(nack) => vec![nack.task],
        Step::Cancel(cancel) => vec![cancel.task],
        Step::Require(require) => vec![require.task],
    };
    match command {
        Command::Enqueue(enqueue) => {
            let is_conflict =
                |task: &NewTask| task.options.unique.as_ref().is_some_and(|it| it.on_conflict != 0);
            if enqueue.tasks.iter().any(is_conflict) { owners(enqueue) } else { Vec::new() }
        }
        Command::Settle(settle) => settle.items.iter().map(|item| item.task).collect(),
        Command::Transact(all) => {
            all.operations.iter().flat_map(|it| &it.step).flat_map(of_step).collect()
        }
        Command::ChangeTask(change) => vec![change.task],
        Command::Retry(retry) => vec![retry.task],
        _ => Vec::new(),
    }
}
