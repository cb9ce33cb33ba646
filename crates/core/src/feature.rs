//! Features, and the format level at which each of them begins.
//!
//! Every change to what an entry may contain or do is a feature, and is used in one of two ways:
//!
//! - **New content**, such as a command or a field: [`Command::feature`](crate::Command::feature)
//!   names it. The leader
//!   refuses the command until the cluster has reached the level, so it never gets into the log.
//! - **New behaviour** of existing content: the state machine asks
//!   [`Machine::has`](crate::Machine::has), and keeps the old behaviour otherwise. Old entries
//!   therefore produce the same state on every node, whichever binary applies them.

mod of_command;

use std::fmt;

/// Content or behaviour that entries have from some format level on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    ApiKeys,
    /// Changes of the payload, priority or start of a waiting task.
    TaskChanges,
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
    /// Replicated time can have an offset to real time.
    TimeOffset,
    /// An entry does a bounded amount of work, and leaves the rest to later entries. Without it,
    /// only commands and tasks are counted.
    BoundedWork,
    /// Tables have a limit in bytes, and evict rows of the queue or API key that has the most.
    /// Without it, they evict the oldest row, and cached replies contain whole tasks.
    TableShares,
    /// A lease belongs to a registered worker only if its API key took it, or could have.
    WorkerOwners,
    /// Imports of exported tasks.
    Import,
    /// The state contains the time of the last backup.
    BackupTime,
    /// The table of failures keeps status codes apart, and contains the latest error of each row.
    /// It and the histories describe a Python traceback by its exception.
    FailureDetails,
    /// A workflow can have a name, keep its results, and wait for the retry of dead tasks.
    WorkflowOptions,
    /// A rate limit can be any fraction. Without it, it is a whole number of thousandths per second.
    ExactRates,
    /// The small replies of an entry to keys that differ only in their numbers share a row.
    NumberedKeys,
    /// A change of many tasks can select a group of failures.
    FailureFilter,
    /// A schedule keeps its latest runs, with the states in which their tasks were removed.
    ScheduleRuns,
    /// A queue can have annotations.
    Annotations,
    /// A queue can pass its dead tasks to another one, and tasks can be moved between queues.
    MovedTasks,
    /// An ack can be late, and a release can count as a lost lease.
    SettlementOptions,
    /// A dequeue can lease several tasks of a key that has one lease at a time.
    KeyBatches,
    /// A task keeps the start of its first lease.
    FirstStart,
    /// A queue can be created only if it does not exist.
    QueueIfAbsent,
    /// Deleting many tasks can include leased ones.
    ForcedDelete,
    /// An API key can have secrets for signed requests.
    SigningKeys,
    /// Quotes around an idempotency key are not a part of it.
    UnquotedKeys,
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
    /// A nack can decline a task, so that its attempt does not count.
    Declines,
    /// A queue keeps a record of what workers have declared.
    Declarations,
    /// A task or workflow can ask for a failure task.
    FailureTasks,
    /// A unique key can end when its task starts or dies, and a filter can select its owner.
    UniqueEnds,
    /// A queue can limit the rate of each key.
    KeyRates,
    /// A change of a queue can give its tasks another time to live or delay. The time to live of a
    /// dead letter counts from its last move, or starts again if it has ended already.
    Retiming,
    /// An enqueue or a change of a queue can depend on an annotation.
    AnnotationConditions,
    /// A dequeue can decide what follows the loss of its leases.
    LossRules,
    /// An extension or a release can be late.
    LateChanges,
    /// A move can have a rate, and a move back respects the permissions for its targets.
    MoveOptions,
    /// The reply to a dequeue names the queue of each lease.
    LeaseQueues,
    /// The numbered keys that nodes generate share rows too.
    NumberedNodeKeys,
    /// A task can have records, get signals, and start children.
    Records,
    /// A deletion of tasks can free their unique keys before their time.
    FreedUniqueKeys,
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
    /// A parent can wait for the room that its children need.
    RoomWaits,
    /// A child that is retried reports to its parent again.
    Revivals,
    /// A dead task can be retried from one of its steps.
    RetriesFromSteps,
    /// A task can start over with a new payload.
    StartOver,
    /// A recorded step starts the backoff of its task again.
    BackoffResets,
    /// A cancellation can enqueue a failure task, and records outlast their task for failure tasks.
    CancelHandlers,
    /// A record can have a digest, or be a note.
    RecordDetails,
    /// A worker can name its process, in which suspects then run apart.
    Processes,
    /// A queue can have defaults for task types.
    TaskTypes,
    /// A task can come from a stored request, which has an age and can follow others.
    StoredRequests,
    /// A nack can count as a lost lease, or have a least delay.
    NackOptions,
    /// The time limit of a task that is leased ahead begins when its worker starts it.
    LeasesAhead,
    /// A report can have output and open steps.
    Output,
    /// A change of many tasks can select by parent, or by what they wait for.
    DurableFilters,
    /// An API key can have the permission `backup`.
    BackupKeys,
}

impl Feature {
    /// Returns the first format level with this feature.
    pub const fn level(self) -> u32 {
        match self {
            Self::ApiKeys
            | Self::TaskChanges
            | Self::LostLeases
            | Self::ErrorHistory
            | Self::TextBytes
            | Self::Search
            | Self::UnregisteredDrain => 1,
            Self::TimeOffset
            | Self::BoundedWork
            | Self::TableShares
            | Self::WorkerOwners
            | Self::Import
            | Self::BackupTime
            | Self::ExactRates
            | Self::NumberedKeys
            | Self::FailureDetails
            | Self::FailureFilter
            | Self::ScheduleRuns
            | Self::Annotations
            | Self::MovedTasks
            | Self::SettlementOptions
            | Self::KeyBatches
            | Self::FirstStart
            | Self::QueueIfAbsent
            | Self::ForcedDelete
            | Self::SigningKeys
            | Self::UnquotedKeys
            | Self::WorkflowOptions => 2,
            Self::DeadLetters
            | Self::HeldUniqueKeys
            | Self::WorkerReplies
            | Self::SplitRequests
            | Self::PastLeases
            | Self::WholeImports
            | Self::RealAges
            | Self::CrowdedLocks
            | Self::Declines
            | Self::Declarations
            | Self::FailureTasks
            | Self::UniqueEnds
            | Self::KeyRates
            | Self::Retiming
            | Self::AnnotationConditions
            | Self::LossRules
            | Self::LateChanges
            | Self::MoveOptions
            | Self::LeaseQueues
            | Self::NumberedNodeKeys
            | Self::Records => 3,
            Self::FreedUniqueKeys
            | Self::Spilling
            | Self::FreeFailureTasks
            | Self::DeletedBuckets
            | Self::DurableReturns
            | Self::MoveRules
            | Self::RoomWaits
            | Self::Revivals
            | Self::RetriesFromSteps
            | Self::StartOver
            | Self::BackoffResets
            | Self::CancelHandlers
            | Self::RecordDetails
            | Self::Processes
            | Self::TaskTypes
            | Self::StoredRequests
            | Self::NackOptions
            | Self::LeasesAhead
            | Self::Output
            | Self::DurableFilters
            | Self::BackupKeys => 4,
        }
    }
}

/// Names the feature for users. Completes "... needs format level 2".
impl fmt::Display for Feature {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::ApiKeys => "managing API keys",
            Self::TaskChanges => "changing a task",
            Self::LostLeases => "counting lost leases",
            Self::ErrorHistory => "keeping errors",
            Self::TextBytes => "counting the bytes of labels",
            Self::Search => "searching for tasks",
            Self::UnregisteredDrain => "draining a worker that is not registered",
            Self::TimeOffset => "setting the time back",
            Self::BoundedWork => "bounding the work of an entry",
            Self::TableShares => "limiting tables in bytes",
            Self::WorkerOwners => "separating the workers of API keys",
            Self::Import => "importing tasks",
            Self::ExactRates => "a rate that is not a multiple of 0.001 per second",
            Self::NumberedKeys => "storing several responses in one row",
            Self::BackupTime => "recording the time of a backup",
            Self::FailureDetails => "status codes and examples in the table of failures",
            Self::FailureFilter => "changing the tasks of a group of failures",
            Self::ScheduleRuns => "keeping the runs of a schedule",
            Self::Annotations => "annotating a queue",
            Self::MovedTasks => "moving tasks to another queue",
            Self::SettlementOptions => "a late ack or a release that counts as lost",
            Self::KeyBatches => "leasing several tasks of a key",
            Self::FirstStart => "keeping the start of the first attempt",
            Self::QueueIfAbsent => "creating a queue only if it is absent",
            Self::ForcedDelete => "deleting leased tasks",
            Self::SigningKeys => "a signing key",
            Self::UnquotedKeys => "ignoring quotes around a key",
            Self::WorkflowOptions => "a workflow with options",
            Self::DeadLetters => "counting dead letters as dead",
            Self::HeldUniqueKeys => "keeping the unique keys of removed tasks",
            Self::WorkerReplies => "evicting the responses to workers first",
            Self::SplitRequests => "sharing the responses of large combined requests",
            Self::PastLeases => "checking the token of a late ack",
            Self::WholeImports => "importing dead letters or following moves",
            Self::RealAges => "counting ages in real time",
            Self::CrowdedLocks => "offering a lock to all classes of tasks",
            Self::Declines => "declining a task",
            Self::Declarations => "recording declarations",
            Self::FailureTasks => "a failure task",
            Self::UniqueEnds => "ending a unique key early, or selecting by it",
            Self::KeyRates => "a rate for each key",
            Self::Retiming => "changing the times of a queue's tasks",
            Self::AnnotationConditions => "a condition on an annotation",
            Self::LossRules => "a rule for lost leases",
            Self::LateChanges => "a late extension or release",
            Self::MoveOptions => "a move with a rate",
            Self::Records => "a durable step or a signal",
            Self::LeaseQueues => "storing the queues of leases",
            Self::NumberedNodeKeys => "sharing the responses to the keys of nodes",
            Self::FreeFailureTasks => "exempting failure tasks from rates",
            Self::DeletedBuckets => "removing the buckets of a deleted queue",
            Self::DurableReturns => "returning a task with records to a full queue",
            Self::MoveRules => "leaving tasks with records out of a move",
            Self::RoomWaits => "waiting for room",
            Self::Revivals => "retrying children",
            Self::RetriesFromSteps => "a retry from a step",
            Self::StartOver => "starting over",
            Self::BackoffResets => "resetting the backoff",
            Self::CancelHandlers => "a failure task for a cancellation",
            Self::RecordDetails => "a digest or a note in a record",
            Self::Processes => "naming the process of a worker",
            Self::TaskTypes => "giving options to task types",
            Self::StoredRequests => "a request with an age",
            Self::NackOptions => "a nack with `lost` or `min_delay_ms`",
            Self::LeasesAhead => "a dequeue with `ahead`, or an extension with `running_ms`",
            Self::Output => "the output of a task",
            Self::DurableFilters => "changing tasks by their parent or their wait",
            Self::BackupKeys => "the permission `backup`",
            Self::Spilling => "keeping errors on disk",
            Self::FreedUniqueKeys => "freeing the unique keys of deleted tasks",
        })
    }
}
