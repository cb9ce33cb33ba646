//! Tests the work that an entry leaves to later ones (I11), and the limits of tables in bytes (I8).

#[path = "../checked_machine/mod.rs"]
#[expect(dead_code, reason = "other tests use the rest")]
mod checked_machine;
#[path = "../commands/mod.rs"]
mod commands;
mod dead_letters;
mod failures;
mod lives;
mod locks;
mod output;
mod rates;
mod records;
mod repairs;
mod spilling;
mod stays;
mod tables;
mod timing;
mod unique_keys;
mod work;
mod workers;
mod workflows;

use checked_machine::CheckedMachine;
use commands::{dequeue, leases, proposal};
use ferry_core::command::TableLimits;
use ferry_core::reply::Lease;
use ferry_core::{
    Applied, Change, Command, Entry, FORMAT_LEVELS, Machine, Proposal, Rejection, Reply, StateName,
};
use ferry_types::TaskId;

/// A checked state machine, with the settings of its next entry.
struct Node {
    checked: CheckedMachine,
    entry: Entry,
}

impl Node {
    fn new() -> Self {
        let limits = TableLimits {
            idempotency_keys_max: 100_000,
            finished_tasks_max: 100_000,
            events_max: 1_000,
            table_bytes_max: 0,
            memory_retention_ms: None,
        };
        let entry =
            Entry { at_ms: 1, limits, node: 1, level: *FORMAT_LEVELS.end(), ..Entry::default() };
        Self { checked: CheckedMachine::default(), entry }
    }

    fn machine(&self) -> &Machine {
        &self.checked.machine
    }

    fn propose(&mut self, proposals: Vec<Proposal>) -> Applied {
        self.checked.apply(Entry { proposals, ..self.entry.clone() })
    }

    fn apply(&mut self, commands: impl IntoIterator<Item = Command>) -> Applied {
        self.propose(commands.into_iter().map(|command| proposal(command, None)).collect())
    }

    /// Applies an entry with one command.
    fn run(&mut self, command: Command) -> Result<Reply, Rejection> {
        self.apply([command]).outcomes.remove(0).result
    }

    /// Applies an entry with one command that must be accepted.
    fn accept(&mut self, command: Command) -> Applied {
        let applied = self.apply([command]);
        assert_eq!(applied.outcomes[0].result.as_ref().err(), None);
        applied
    }

    fn lease(&mut self, queue: &str) -> Vec<Lease> {
        leases(&self.run(Command::Dequeue(dequeue(&[queue], None))))
    }

    fn has_work(&self) -> bool {
        self.machine().next_deadline().is_some_and(|at| at <= self.machine().now())
    }

    /// Applies entries without commands until no work is left, with a restart before each. Returns
    /// their changes.
    fn finish_work(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        for _ in 0..20 {
            if !self.has_work() {
                return changes;
            }
            self.checked.restart();
            changes.extend(self.apply([]).changes);
        }
        panic!("the work does not end");
    }

    fn state(&self, id: u64) -> Option<StateName> {
        self.machine().task(TaskId::new(id)).map(|view| view.state)
    }
}

fn count(changes: &[Change], is_counted: impl Fn(&Change) -> bool) -> usize {
    changes.iter().filter(|change| is_counted(change)).count()
}

fn ids(leases: &[Lease]) -> Vec<u64> {
    leases.iter().map(|lease| lease.task).collect()
}
