//! Features, and the format level at which each of them begins.
//!
//! Every change to what an entry may contain or do is a feature, and is used in one of two ways:
//!
//! - **New content**, such as a command or a field: [`Command::feature`] names it. The leader
//!   refuses the command until the cluster has reached the level, so it never gets into the log.
//!   Such a feature is deleted when no node serves a lower level any more.
//! - **New behaviour** of existing content: the state machine asks
//!   [`Machine::has`](crate::Machine::has), and keeps the old behaviour otherwise. Old entries
//!   therefore produce the same state on every node, whichever binary applies them.

use std::fmt;

use crate::Command;
use crate::command::{Action, CatchUp, Dequeue, NewTask, ScheduleSettings, Settle, Settlement};

/// Content or behaviour that entries have from some format level on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Every cluster has this content. The tests of refusals use it, with nodes of level 0.
    ApiKeys,
    /// Lost leases count towards `max_lost_leases`. Without it, they count as failed attempts.
    LostLeases,
    /// Errors are kept in the histories of tasks and in the table of failures. Without it, a task
    /// has only its last error, which a nack without an error does not clear.
    ErrorHistory,
    /// Labels, locks and selectors count towards `max_bytes`. Without it, only payloads do.
    TextBytes,
    /// Steps of a purge or redrive search for their tasks. Without it, they scan the queue.
    Search,
    /// A worker that is not registered can be drained.
    UnregisteredDrain,
    /// An entry does a bounded amount of work, and leaves the rest to later entries. Without it,
    /// only commands and tasks are counted.
    BoundedWork,
    /// Tables have a limit in bytes, and evict rows of the queue or API key that has the most.
    /// Without it, they evict the oldest row, and cached replies contain whole tasks.
    TableShares,
    /// A lease belongs to a registered worker only if its API key took it, or could have.
    WorkerOwners,
    /// The table of failures keeps status codes apart, and contains the latest error of each row.
    /// It and the histories describe a Python traceback by its exception.
    FailureDetails,
    /// The small replies of an entry to keys that differ only in their numbers share a row.
    NumberedKeys,
    /// A schedule keeps its latest runs, with the states in which their tasks were removed.
    ScheduleRuns,
    /// A task keeps the start of its first lease.
    FirstStart,
    /// A dead letter counts as dead for its schedule, its dependants and its group of failures. A
    /// move back skips full queues.
    DeadLetters,
    /// A unique key with a time stays taken when its task is removed or moved.
    HeldUniqueKeys,
    /// Replies to workers have their own shares, and numbered replies count with their real size.
    WorkerReplies,
    /// Numbered keys also share rows if their request is spread over several entries.
    SplitRequests,
    /// A task keeps the tokens of its leases, and a late ack must have one of them.
    PastLeases,
    /// An import can add dead letters and find moved tasks. Dead tasks need no room, and cancelled
    /// tasks own no unique key.
    WholeImports,
    /// The ages of tasks agree with real time, even after it was set back several times.
    RealAges,
    /// A task can take a free lock although its class is not among those that compete for it.
    CrowdedLocks,
    /// A change of a queue can give its tasks another time to live or delay. The time to live of a
    /// dead letter counts from its last move, or starts again if it has ended already.
    Retiming,
    /// The reply to a dequeue names the queue of each lease.
    LeaseQueues,
    /// The numbered keys that nodes generate share rows too.
    NumberedNodeKeys,
    /// Long errors and histories get rows of their own, and a dead letter stores its death.
    Spilling,
    /// Failure tasks take no tokens of the rates that their causes have.
    FreeFailureTasks,
    /// The buckets of keys are removed with their queue.
    DeletedBuckets,
    /// Records keep no task from returning to a queue, and the children of a dead letter outlast its deletion.
    DurableReturns,
    /// A move can select scheduled tasks, and leave those with records. One with a rate records
    /// that it waits, and checks its API key for every target.
    MoveRules,
    /// A child that is retried reports to its parent again.
    Revivals,
    /// A recorded step starts the backoff of its task again.
    BackoffResets,
    /// A cancellation can enqueue a failure task, and records outlast their task for failure tasks.
    CancelHandlers,
    /// A task can come from a stored request, which has an age and can follow others.
    StoredRequests,
    /// Tasks have generations, and a refused lease uses no attempt. Without it, transactions borrow.
    Quota,
    /// A unique key is never evicted.
    KeptUniqueKeys,
    /// Entries name the process of their leader, which tells a cluster from its copies.
    Histories,
    /// A new task can have a given job key, as after an import.
    JobKeys,
    /// An import revives only those cancelled tasks whose dependency or parent was removed.
    Orphans,
    /// A failure task waits for all work of its cause, and outlasts bulk operations. The retry of the
    /// cause needs a choice about its records.
    Compensation,
    /// A dead child does not run again once its parent has gone on.
    RetiredChildren,
    /// A lease lasts until its function has ended, and a started task keeps its key.
    HeldKeys,
    /// Later tasks leave locks and resources to an earlier one.
    Reservations,
    /// A new payload has its own steps and attempts. Successors and firings can take over a unique key.
    FreshPayloads,
    /// An outage counts against no lease and skips no firing. A time to live ends with the first start.
    Outages,
    /// A changed retention also applies to the tasks that have ended.
    Retentions,
    /// Tasks follow the declaration of their type, and schedules record their owner.
    Precedence,
    /// A dequeue can say how many of its tasks would wait for a slot, and an ack how long one has run.
    Prefetch,
    /// The table of failures includes lost leases, and keeps the counts of the groups that it replaces.
    FailureSums,
    /// A queue can be paused for one key.
    PausedKeys,
    /// Bulk operations set options, retry from a step and copy tasks, and name each reason for a skip.
    Repairs,
    /// Finished tasks move to the archive.
    Archive,
    /// A task keeps the report of each attempt.
    AttemptReports,
    /// The children of a request can count as one, which reports their sums.
    Sums,
    /// A schedule can run on request.
    ManualRuns,
    /// Logging out ends a session of the dashboard on all nodes.
    Logouts,
    /// A queue can be sealed.
    Sealing,
}

impl Feature {
    /// Returns the first format level with this feature.
    pub const fn level(self) -> u32 {
        match self {
            Self::ApiKeys
            | Self::LostLeases
            | Self::ErrorHistory
            | Self::TextBytes
            | Self::Search
            | Self::UnregisteredDrain => 1,
            Self::BoundedWork
            | Self::TableShares
            | Self::WorkerOwners
            | Self::NumberedKeys
            | Self::FailureDetails
            | Self::ScheduleRuns
            | Self::FirstStart => 2,
            Self::DeadLetters
            | Self::HeldUniqueKeys
            | Self::WorkerReplies
            | Self::SplitRequests
            | Self::PastLeases
            | Self::WholeImports
            | Self::RealAges
            | Self::CrowdedLocks
            | Self::Retiming
            | Self::LeaseQueues
            | Self::NumberedNodeKeys => 3,
            Self::Spilling
            | Self::FreeFailureTasks
            | Self::DeletedBuckets
            | Self::DurableReturns
            | Self::MoveRules
            | Self::Revivals
            | Self::BackoffResets
            | Self::CancelHandlers
            | Self::StoredRequests => 4,
            Self::Quota
            | Self::KeptUniqueKeys
            | Self::Histories
            | Self::JobKeys
            | Self::Orphans
            | Self::Compensation
            | Self::RetiredChildren
            | Self::HeldKeys
            | Self::Reservations
            | Self::FreshPayloads
            | Self::Outages
            | Self::Retentions
            | Self::Precedence
            | Self::Prefetch
            | Self::FailureSums
            | Self::PausedKeys
            | Self::Repairs
            | Self::Archive
            | Self::AttemptReports
            | Self::Sums
            | Self::ManualRuns
            | Self::Logouts
            | Self::Sealing => 5,
        }
    }
}

impl Command {
    /// Returns the feature that the command or one of its fields needs. If there are several,
    /// returns the one with the highest level.
    ///
    /// The list must be complete above the lowest of the [`FORMAT_LEVELS`](crate::FORMAT_LEVELS),
    /// which `tests/golden.rs` checks.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most commands need no feature")]
    pub fn feature(&self) -> Option<Feature> {
        let of_item = |it: &Settlement| match &it.action {
            Some(Action::Extend(extend)) if extend.refused.is_some() => Some(Feature::Quota),
            Some(Action::Release(release)) if release.keeps_key => Some(Feature::HeldKeys),
            Some(Action::Ack(ack)) if ack.running_ms.is_some() => Some(Feature::Prefetch),
            _ => None,
        };
        let of_task = |it: &NewTask| {
            (it.options.job_key.is_some().then_some(Feature::JobKeys))
                .or((it.generation > 0).then_some(Feature::Quota))
                .or((it.sender > 0).then_some(Feature::FreshPayloads))
                .or(it.options.needs_precedence().then_some(Feature::Precedence))
        };
        match self {
            Self::PutApiKey(_) | Self::DeleteApiKey(_) => Some(Feature::ApiKeys),
            Self::Dequeue(dequeue) if dequeue.waiting > 0 => Some(Feature::Prefetch),
            Self::Settle(Settle { items }) | Self::Dequeue(Dequeue { settle: items, .. }) => {
                items.iter().find_map(of_item)
            }
            Self::StartChildren(start) if start.record.summed > 0 => Some(Feature::Sums),
            Self::Import(all)
                if all.tasks.iter().flat_map(|it| &it.records).any(|it| it.summed > 0) =>
            {
                Some(Feature::Sums)
            }
            Self::Import(all) if !all.copies.is_empty() => Some(Feature::Archive),
            Self::RetryFrom(retry) if retry.returns => Some(Feature::Repairs),
            Self::RunSchedule(_) => Some(Feature::ManualRuns),
            Self::LogOut(_) => Some(Feature::Logouts),
            Self::DropArchived(_) => Some(Feature::Archive),
            Self::PauseQueue(pause) if pause.key.is_some() => Some(Feature::PausedKeys),
            Self::ChangeTask(change) if change.has_options() => Some(Feature::Repairs),
            Self::ChangeTasks(change) if change.set.is_some() || change.plan.is_some() => {
                Some(Feature::Repairs)
            }
            Self::Retry(retry) if retry.records != 0 => Some(Feature::Compensation),
            Self::ChangeTasks(change) if change.records != 0 => Some(Feature::Compensation),
            Self::PutSchedule(put) if put.settings.catch_up() == CatchUp::Outages => {
                Some(Feature::Outages)
            }
            Self::PutSchedule(put) if put.settings.declared.is_some() => Some(Feature::Precedence),
            Self::PutSchedule(put) => of_task(&put.settings.task),
            Self::PutQueue(put) if put.settings.sealed => Some(Feature::Sealing),
            Self::PutQueue(put) => put.settings.needs_precedence().then_some(Feature::Precedence),
            _ => self.new_tasks().find_map(of_task),
        }
    }

    /// Removes the new content that clients send unasked, so that no request fails during an upgrade.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few commands have such content")]
    pub fn drop_new_defaults(&mut self) {
        if let Self::Dequeue(dequeue) = self {
            dequeue.max = dequeue.max.saturating_sub(std::mem::take(&mut dequeue.waiting));
        }
        match self {
            Self::Settle(Settle { items }) | Self::Dequeue(Dequeue { settle: items, .. }) => {
                for item in items {
                    match &mut item.action {
                        Some(Action::Release(release)) => release.keeps_key = false,
                        Some(Action::Ack(ack)) => ack.running_ms = None,
                        _ => {}
                    }
                }
            }
            Self::PutSchedule(put) => put.settings.drop_new_defaults(),
            _ => self.change_new_tasks(|task| {
                task.sender = 0;
                task.options.drop_precedence();
            }),
        }
    }
}

impl ScheduleSettings {
    /// See [`Command::drop_new_defaults`].
    pub fn drop_new_defaults(&mut self) {
        if self.catch_up() == CatchUp::Outages {
            self.set_catch_up(CatchUp::None);
        }
        self.task.options.drop_precedence();
    }
}

/// Names a feature of [`Command::feature`] for users. Completes "... needs format level 5".
impl fmt::Display for Feature {
    #[expect(clippy::wildcard_enum_match_arm, reason = "behaviour is never refused")]
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ApiKeys => out.write_str("managing API keys"),
            Self::Sealing => out.write_str("sealing a queue"),
            Self::JobKeys => out.write_str("importing tasks with their job keys"),
            Self::Compensation => out.write_str("a retry that keeps or discards records"),
            Self::Precedence => out.write_str("a task type with handlers or another queue"),
            Self::Sums => out.write_str("a call without results"),
            Self::ManualRuns => out.write_str("running a schedule now"),
            Self::Logouts => out.write_str("ending a session"),
            Self::PausedKeys => out.write_str("pausing a key"),
            Self::Repairs => out.write_str("this change of tasks"),
            behaviour => write!(out, "{behaviour:?}"),
        }
    }
}
