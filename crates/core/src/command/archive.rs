//! The archived tasks that a command needs. `apply` cannot read them, so the leader adds them.

use super::{Command, Dequeue, NewTask, Settle, Step, TaskAction};
use crate::row::ArchivedRow;

/// What the leader has found in the archive.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Lookup {
    /// Log index of the state in which it has looked.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The tasks that it has found, without their histories, sorted by id.
    #[prost(message, repeated, tag = "2")]
    pub rows: Vec<ArchivedRow>,
    /// The ids that it has looked for, sorted.
    #[prost(uint64, repeated, tag = "3")]
    pub tasks: Vec<u64>,
}

/// Removes tasks of a segment whose retention has ended, or whose queue was deleted.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DropArchived {
    /// Number of the segment.
    #[prost(uint64, tag = "1")]
    pub segment: u64,
    /// The tasks.
    #[prost(message, required, tag = "2")]
    pub lookup: Lookup,
    /// True if the segment has no others.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
    /// True to end the retention now, because a disk is full.
    #[prost(bool, tag = "4")]
    pub is_early: bool,
}

impl Command {
    /// Passes on the ids of the tasks that the command would treat otherwise if they had finished than if
    /// they did not exist.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others name no finished tasks")]
    pub(crate) fn visit_named_tasks(&self, visit: &mut impl FnMut(u64)) {
        match self {
            Self::Settle(Settle { items }) | Self::Dequeue(Dequeue { settle: items, .. }) => {
                items.iter().for_each(|it| visit(it.task));
            }
            Self::Cancel(it) => visit(it.task),
            Self::Retry(it) => visit(it.task),
            Self::RunNow(it) => visit(it.task),
            Self::ChangeTask(it) => visit(it.task),
            Self::Signal(it) if it.unique.is_none() => visit(it.task),
            Self::StartChildren(it) => visit(it.task),
            Self::RetryChildren(it) => visit(it.task),
            Self::RetryFrom(it) => visit(it.task),
            Self::StartOver(it) => visit(it.task),
            Self::Transact(all) => {
                for step in all.operations.iter().flat_map(|it| &it.step) {
                    match step {
                        Step::Ack(it) => visit(it.task),
                        Step::Nack(it) => visit(it.task),
                        Step::Cancel(it) => visit(it.task),
                        Step::Require(it) => visit(it.task),
                        Step::Enqueue(_) => {}
                    }
                }
            }
            Self::Import(all) => {
                all.copies.iter().for_each(|id| visit(*id));
                let dependencies = all.tasks.iter().flat_map(|it| &it.original_dependencies);
                let originals = all.tasks.iter().map(|it| &it.original);
                originals.chain(dependencies).for_each(|it| visit(it.task));
            }
            Self::ChangeTasks(change) if change.action() == TaskAction::Delete => {
                let planned = change.plan.iter().flat_map(|it| &it.tasks).map(|it| it.task);
                change.only_task().into_iter().chain(planned).for_each(&mut *visit);
            }
            _ => {}
        }
        self.new_tasks().flat_map(|it: &NewTask| &it.options.depends_on).for_each(|id| visit(*id));
    }
}
