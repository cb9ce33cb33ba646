//! Calculates the cost of a command.

use ferry_core::command::RoomWait;
use ferry_core::{Command, Machine};
use ferry_types::TaskId;

/// A stage borrows while it leaves these multiples of its debts.
const LEVEL_FACTOR: u64 = 8;
const STAGE_FACTOR: u64 = 2;

/// The size of commands, and the number of their new tasks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(super) bytes: u64,
    pub(super) tasks: u64,
    pub(super) borrower: Borrower,
}

/// The kind of work that borrows memory in a shortage.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Borrower {
    /// It adds no task, and is how dead children give their memory back.
    #[default]
    Retry,
    Parent {
        ancestors: u32,
    },
    Stage {
        depth: u32,
        /// The weight that it has to leave to other stages.
        spared: u64,
        all_debts: u64,
    },
}

impl Borrower {
    pub(super) fn new(machine: &Machine, room: RoomWait) -> Self {
        room.stage.map_or(Self::Parent { ancestors: room.ancestors }, |stage| {
            let debts = machine.debts(stage);
            let spared = LEVEL_FACTOR * debts.of_level + STAGE_FACTOR * debts.of_stage;
            Self::Stage { depth: stage.depth, spared, all_debts: debts.of_all }
        })
    }
}

impl Cost {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few commands add tasks")]
    pub(crate) fn of(command: &Command) -> Self {
        let tasks = match command {
            Command::Enqueue(enqueue) => enqueue.tasks.len(),
            Command::StartChildren(start) => start.enqueue.tasks.len(),
            Command::SubmitWorkflow(submit) => submit.tasks.len(),
            Command::Import(import) => import.tasks.len(),
            Command::Transact(transact) => transact.enqueues().map(|it| it.tasks.len()).sum(),
            _ => 0,
        };
        Self { bytes: command.encoded_len() as u64, tasks: tasks as u64, ..Self::default() }
    }

    /// Returns the cost of a command that may borrow, and how its tasks wait if it is refused.
    pub(crate) fn of_follow_up(command: &Command, machine: &Machine) -> (Self, Option<RoomWait>) {
        let mut cost = Self::of(command);
        let room = if let Command::StartChildren(start) = command {
            machine.room_wait(TaskId::new(start.task))
        } else if let Command::Transact(transact) = command {
            let loan = machine.loan(transact);
            cost.tasks = loan.map_or(cost.tasks, |it| it.tasks);
            // Successors that only replace their tasks can take the last room.
            RoomWait {
                ancestors: RoomWait::ANCESTORS_MAX,
                stage: loan.map(|it| it.stage),
                tasks: loan.map_or(0, |it| {
                    it.tasks.next_multiple_of(it.tasks.next_power_of_two().div_ceil(8))
                }),
            }
        } else {
            return (cost, None);
        };
        (Self { borrower: Borrower::new(machine, room), ..cost }, Some(room))
    }
}
