use bytes::Bytes;
use ferry_core::{Outcome, Reply, TaskView};
use ferry_types::{LogIndex, TaskId};

use super::applier::AnswerCallback;

/// The leader's answer to a proposal, after its entry was applied and stored.
#[derive(Clone, Debug)]
pub struct Answer {
    pub index: LogIndex,
    pub outcome: Outcome,
    /// Tasks that the command leased, in the order of the leases. Tasks that were deleted in the
    /// meantime are missing.
    pub leased: Vec<LeasedTask>,
}

/// A leased task with its payload.
#[derive(Clone, Debug)]
pub struct LeasedTask {
    pub task: TaskView,
    /// The payload as JSON text, or as bytes if `task.payload_is_bytes` is set.
    pub payload: Bytes,
}

/// Returns the ids of the tasks that a dequeue or an assignment has leased.
pub(crate) fn leased_ids(outcome: &Outcome) -> impl Iterator<Item = TaskId> {
    let (mut leases, mut assigned) = ([].as_slice(), [].as_slice());
    if let Ok(Reply::Dequeued(dequeued)) = &outcome.result {
        leases = &dequeued.leases;
    } else if let Ok(Reply::Assigned(done)) = &outcome.result {
        assigned = &done.items;
    }
    let assigned = assigned.iter().filter_map(|item| item.lease());
    leases.iter().chain(assigned).map(|lease| TaskId::new(lease.task))
}

/// Sends the answers of a batch. `leased` contains the tasks of all their leases, in order.
pub(super) fn answer(
    answers: Vec<(AnswerCallback, LogIndex, Vec<Outcome>)>,
    leased: Vec<Option<LeasedTask>>,
) {
    let mut tasks = leased.into_iter();
    for (callback, index, outcomes) in answers {
        let answer = |outcome: Outcome| {
            let leases = leased_ids(&outcome).count();
            let leased = tasks.by_ref().take(leases).flatten().collect();
            Answer { index, outcome, leased }
        };
        callback(outcomes.into_iter().map(answer).collect());
    }
}
