//! Acts as a leader: packs commands into entries, proposes deferred commands again, continues
//! sweeps, and appends entries while work is left. Measures each entry.

use std::collections::VecDeque;
use std::time::Duration;

use ferry_core::command::TableLimits;
use ferry_core::{Change, Command, Entry, FORMAT_LEVELS, Machine, Proposal, Rejection, Reply};
use ferry_types::LogIndex;
use ferry_types::limits::{
    BODY_BYTES_MAX, ENTRY_BYTES_MAX, ENTRY_COMMANDS_MAX, EVENTS_MAX, FINISHED_TASKS_MAX,
    IDEMPOTENCY_KEYS_MAX,
};
use prost::Message;

use crate::allocator;
use crate::budget::{Cost, Size, Sizes};
use crate::commands::proposal;

/// A test that needs more entries makes no progress.
const ENTRIES_MAX: u64 = 10_000;

pub(crate) type Results = Vec<Result<Reply, Rejection>>;

pub(crate) struct Driver<'a> {
    pub(crate) machine: Machine,
    pub(crate) limits: TableLimits,
    pub(crate) sizes: Sizes,
    /// If set, each command gets an idempotency key.
    pub(crate) has_keys: bool,
    /// Describes the current entries in messages.
    pub(crate) phase: String,
    name: String,
    now_ms: u64,
    index: u64,
    keys: u64,
    /// The sum of all entries, without their [`left_over_bytes`].
    pub(crate) cost: Cost,
    records: &'a mut Records,
}

struct Pending {
    proposal: Proposal,
    bytes: usize,
    allowance: Cost,
}

impl<'a> Driver<'a> {
    pub(crate) fn new(name: String, records: &'a mut Records) -> Self {
        Self {
            machine: Machine::default(),
            limits: TableLimits {
                idempotency_keys_max: IDEMPOTENCY_KEYS_MAX,
                finished_tasks_max: FINISHED_TASKS_MAX,
                events_max: EVENTS_MAX,
                ..TableLimits::default()
            },
            sizes: Sizes::default(),
            has_keys: false,
            phase: "enqueue".into(),
            name,
            now_ms: 1,
            index: 0,
            keys: 0,
            cost: Cost::default(),
            records,
        }
    }

    pub(crate) fn unfinished(&self) -> u64 {
        let queues = self.machine.queues(None, usize::MAX);
        let counts = queues.iter().map(|queue| queue.counts);
        counts.map(|it| it.scheduled + it.blocked + it.ready + it.leased + it.retrying).sum()
    }

    /// Executes commands and all the work that they leave. Returns the results in the order in
    /// which the commands ended.
    pub(crate) fn run(&mut self, commands: impl IntoIterator<Item = Command>) -> Results {
        let mut pending: VecDeque<_> = commands.into_iter().map(|it| self.pending(it)).collect();
        let mut results = Vec::new();
        while !pending.is_empty() {
            let mut again = Vec::new();
            for (item, result) in self.propose(&mut pending) {
                if matches!(result, Err(Rejection::Deferred(_))) {
                    again.push(item);
                } else if let Some(next) = continuation(item.proposal, &result) {
                    again.push(self.pending(next));
                } else {
                    results.push(result);
                }
            }
            again.into_iter().rev().for_each(|item| pending.push_front(item));
        }
        self.wait(0);
        results
    }

    /// Applies one entry with the first commands, and proposes none of them again.
    pub(crate) fn run_once(&mut self, commands: impl IntoIterator<Item = Command>) -> Results {
        let mut pending = commands.into_iter().map(|it| self.pending(it)).collect();
        self.propose(&mut pending).into_iter().map(|(_, result)| result).collect()
    }

    /// Advances the time, and appends entries until nothing is due.
    pub(crate) fn wait(&mut self, millis: u64) {
        self.now_ms += millis;
        while self.machine.next_deadline().is_some_and(|at| at.as_millis() <= self.now_ms) {
            self.apply(&[]);
        }
    }

    fn pending(&mut self, command: Command) -> Pending {
        self.keys += 1;
        let allowance = self.sizes.allowance(&command);
        let proposal = proposal(command, self.has_keys.then(|| self.keys.to_string()));
        let bytes = proposal.encoded_len();
        assert!(bytes <= BODY_BYTES_MAX, "no request can contain a command of {bytes} bytes");
        Pending { proposal, bytes, allowance }
    }

    fn propose(
        &mut self,
        pending: &mut VecDeque<Pending>,
    ) -> Vec<(Pending, Result<Reply, Rejection>)> {
        let mut bytes = 0;
        let fits = |item: &&Pending| {
            bytes += item.bytes;
            bytes <= ENTRY_BYTES_MAX
        };
        let count = pending.iter().take(ENTRY_COMMANDS_MAX).take_while(fits).count().max(1);
        let items: Vec<_> = pending.drain(..count).collect();
        let results = self.apply(&items);
        for (item, result) in items.iter().zip(&results) {
            let first = match result {
                Ok(Reply::Enqueued(enqueued)) if enqueued.tasks > 0 => enqueued.first_task,
                Ok(Reply::WorkflowSubmitted(submitted)) => submitted.first_task,
                _ => continue,
            };
            let sizes = item.proposal.command.iter().flat_map(Size::contained);
            self.sizes.tasks.extend((first..).zip(sizes));
        }
        items.into_iter().zip(results).collect()
    }

    fn apply(&mut self, items: &[Pending]) -> Results {
        self.index += 1;
        let Self { name, phase, index, .. } = &*self;
        let name = format!("{name}, {phase}, entry {index} with {} commands", items.len());
        assert!(self.index <= ENTRIES_MAX, "{name}: the work does not end");
        let entry = Entry {
            at_ms: self.now_ms,
            limits: self.limits,
            proposals: items.iter().map(|item| item.proposal.clone()).collect(),
            node: 1,
            level: *FORMAT_LEVELS.end(),
            ..Entry::default()
        };
        allocator::take();
        let (applied, time) = timed(|| self.machine.apply(LogIndex::new(self.index), entry));
        let (bytes, allocations) = allocator::take();
        let cost = Cost::new(applied.steps, bytes, allocations);
        let budget = Cost::budget(items.iter().map(|item| item.allowance));
        assert!(cost.is_within(budget), "{name} costs {cost:?}, more than {budget:?}");
        self.cost = self.cost + Cost { bytes: bytes - left_over_bytes(&applied.changes), ..cost };
        self.records.add(&Record { name, cost, time }, items.is_empty());
        applied.outcomes.into_iter().map(|outcome| outcome.result).collect()
    }
}

/// Returns the size of the rows for locks that a later entry offers. A small state needs none, so
/// they would look like faster than linear growth. Their steps still count.
fn left_over_bytes(changes: &[Change]) -> u64 {
    let is_lock =
        |it: &&Change| matches!(it, Change::PutReleasedLock(_) | Change::DeleteReleasedLock(_));
    (changes.iter().filter(is_lock).count() * size_of::<Change>()) as u64
}

#[expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "the time is only printed")]
fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = std::time::Instant::now();
    (work(), start.elapsed())
}

/// Returns the command that continues a sweep.
fn continuation(proposal: Proposal, result: &Result<Reply, Rejection>) -> Option<Command> {
    match (proposal.command?, result) {
        (Command::ChangeTasks(mut change), Ok(Reply::TasksChanged(swept))) => {
            change.from = Some(swept.next?);
            Some(Command::ChangeTasks(change))
        }
        (Command::CancelWorkflow(mut cancel), Ok(Reply::WorkflowCancelled(cancelled))) => {
            cancel.from = Some(cancelled.next?);
            Some(Command::CancelWorkflow(cancel))
        }
        _ => None,
    }
}

#[derive(Clone, Default)]
struct Record {
    name: String,
    cost: Cost,
    time: Duration,
}

/// The worst entries, in the order of [`Records::TITLES`].
#[derive(Default)]
pub(crate) struct Records([(u128, Record); 4]);

impl Records {
    const TITLES: [&str; 4] = ["most steps", "most bytes", "slowest", "slowest without commands"];

    fn add(&mut self, record: &Record, is_tick: bool) {
        let (Cost { steps, bytes, .. }, nanos) = (record.cost, record.time.as_nanos());
        let values = [steps.into(), bytes.into(), nanos, if is_tick { nanos } else { 0 }];
        for (worst, value) in
            self.0.iter_mut().zip(values).filter(|(worst, value)| *value > worst.0)
        {
            *worst = (value, record.clone());
        }
    }

    pub(crate) fn print(&self) {
        for (title, (value, Record { name, cost, time })) in Self::TITLES.iter().zip(&self.0) {
            if *value > 0 {
                println!("{title}: {name}: {cost:?}, {time:.0?}");
            }
        }
    }
}
