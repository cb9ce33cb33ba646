//! The kinds of work that entries do without a command, in bounded steps (I11).

use ferry_types::Timestamp;

use crate::machine::Machine;
use crate::machine::apply::ApplyContext;

#[derive(Clone, Copy)]
enum Pending {
    /// Deadlines of tasks, replies and keys. Also removes the tasks of deleted queues.
    Deadlines,
    PacedMove,
    /// The replies of this entry to requests with numbered keys.
    NumberedReplies,
    Dependents,
    Retentions,
    KeyRules,
    KeyRates,
    DeletedBuckets,
    Evictions,
    Retimings,
    /// The children and records that tasks have left, and the outcomes for their parents.
    Leftovers,
    /// The failure tasks whose causes have come to rest.
    FailureTasks,
    /// The options and queues of the tasks that the entry has changed.
    Declarations,
    ReleasedLocks,
    Archiving,
}

impl Pending {
    /// In the order of an entry, whose commands follow the first. The order is part of the format.
    const ALL: [Self; 15] = [
        Self::Deadlines,
        Self::PacedMove,
        Self::NumberedReplies,
        Self::Dependents,
        Self::Retentions,
        Self::KeyRules,
        Self::KeyRates,
        Self::DeletedBuckets,
        Self::Evictions,
        Self::Retimings,
        Self::Leftovers,
        Self::FailureTasks,
        Self::Declarations,
        Self::ReleasedLocks,
        Self::Archiving,
    ];

    /// Returns the time at which an idle leader must write an entry for this work.
    fn due(self, machine: &Machine) -> Option<Timestamp> {
        let Machine { queues, tasks, .. } = machine;
        let now_if = |is_pending: bool| is_pending.then(|| machine.now());
        match self {
            Self::Deadlines => {
                let task = tasks.next_deadline().map(|(at, _)| at);
                let bucket = queues.key_buckets.next_deadline().map(|(at, _)| *at);
                let deleted = now_if(queues.next_deleted_task().is_some());
                [task, machine.idempotency.next_expiry(), bucket, deleted]
                    .into_iter()
                    .flatten()
                    .min()
            }
            Self::PacedMove => queues.paced_moves.next_step().map(|(at, _)| at),
            Self::Dependents => now_if(!machine.ended.is_empty()),
            Self::Retentions => now_if(tasks.workflows.next_ended().is_some()),
            Self::KeyRules => now_if(!queues.updating_keys.is_empty()),
            Self::KeyRates => now_if(!queues.old_key_rates.is_empty()),
            Self::DeletedBuckets => now_if(machine.next_deleted_bucket().is_some()),
            Self::Retimings => now_if(queues.next_retiming().is_some()),
            Self::Leftovers => now_if(!machine.leftovers.is_empty()),
            Self::FailureTasks => now_if(tasks.wards().next_free().is_some()),
            Self::ReleasedLocks => now_if(queues.locks.has_released()),
            // These depend on the content of an entry.
            Self::NumberedReplies | Self::Evictions | Self::Declarations | Self::Archiving => None,
        }
    }

    fn step(self, context: &mut ApplyContext<'_>) {
        match self {
            Self::NumberedReplies => context.cache_numbered_replies(),
            Self::Leftovers => context.follow_up_records(),
            Self::ReleasedLocks => context.offer_released_locks(),
            _ if context.machine.are_deadlines_held() => {}
            Self::Deadlines => context.process_deadlines(),
            Self::FailureTasks => context.release_failure_tasks(),
            Self::PacedMove => context.continue_paced_move(),
            Self::Dependents => context.continue_dependents(),
            Self::Retentions => context.begin_retentions(),
            Self::KeyRules => context.update_all_keys(),
            Self::KeyRates => context.update_key_rates(),
            Self::DeletedBuckets => context.remove_deleted_buckets(),
            Self::Archiving => context.archive_finished(),
            Self::Evictions => context.evict(),
            Self::Declarations => context.update_changed_tasks(),
            Self::Retimings => context.continue_retimings(),
        }
    }
}

impl ApplyContext<'_> {
    pub(super) fn work_before_commands(&mut self) {
        Pending::ALL[0].step(self);
    }

    pub(super) fn work_after_commands(&mut self) {
        Pending::ALL[1..].iter().for_each(|pending| pending.step(self));
    }
}

impl Machine {
    /// Returns the time of the next deadline. If the last entry has left work for the next one, that
    /// time is not in the future.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        Pending::ALL.into_iter().filter_map(|pending| pending.due(self)).min()
    }
}
