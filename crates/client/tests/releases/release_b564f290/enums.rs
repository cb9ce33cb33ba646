//! The variants of the release.

use super::*;

all_variants! {
    Access {
        Open, AnyKey, Queue(_), AnyForQueue, AllQueues(_), Listed, PerOperation, PerWrite,
        ReadWorker, OwnWorker, Admin,
    }
    Action { Ack(_), Nack(_), Extend(_), Release(_) }
    ActivityName { Fsync, Flush, Compaction, Snapshot, Digest, Election }
    AssignPolicy { Pull, LeastLoaded, BestFit, Spread(_) }
    Cause {
        Unreachable { url: _, message: _ }, Connection { url: _, message: _ },
        UnknownAuthority { url: _ }, Timeout { url: _ }, Problem { url: _, problem: _ },
        Malformed { url: _, message: _ },
    }
    CheckedOperation { Enqueue(_, _), Ack(_, _), Nack(_, _), Cancel(_), Require(_, _) }
    Due { At(_), After(_) }
    EnqueueRequest { One(_), Many(_) }
    Error {
        Refused(_), NotWritten { cause: _ }, Unanswered { cause: _ }, Unknown { key: _, cause: _ },
        Invalid(_),
    }
    Event { Started(_), Handled(_, _), Settled(_), LeaseLost(_), Retrying(_), NameConflict(_) }
    HistoryStep { TenSeconds, Minute }
    Method { Get, Put, Post, Patch, Delete }
    NodeRole { Leader, Follower, Learner }
    OnConflict { Reject, Return, Replace }
    OnDependencyFailure { Cancel, Run }
    Operation { Enqueue(_), Ack(_), Nack(_), Cancel(_), Require(_) }
    OperationResult { Task(_), Enqueued(_) }
    Outcome { Done(_), Failed(_), Released }
    Overlap { Allow, Skip }
    Payload { Json(_), Bytes(_) }
    Permission { Produce, Consume, Manage, Read, Admin }
    PurgedState { Ready, Dead, All }
    Recurrence { Cron(_, _), EveryMs(_) }
    TaskChange {
        Enqueued, Due, Leased, Extended, Released, Acked, Nacked, LeaseExpired, Cancelled, Expired,
        Retried, RunNow, Redriven, Unblocked, Removed, DependencyEnded, Changed,
    }
    TaskOrder { Oldest, Newest }
    TaskState { Scheduled, Blocked, Ready, Leased, Retrying, Succeeded, Dead, Cancelled, Expired }
    UniqueUntil { Done, Millis(_) }
    WaitReason { Time, Dependencies, Paused, Concurrency, Rate, Limit, Key, Lock, Order, Worker }
    WorkflowState { Running, Succeeded, Failed, Cancelled }
}

some_variants! {
    TaskAction { Cancel, Retry, RunNow, Delete }
    Code {
        MalformedJson, InvalidArgument, UnknownField, Unauthorized, Forbidden, NotFound,
        QueueNotFound, TaskNotFound, LeaseNotFound, NodeNotFound, LimitNotFound, WorkerNotFound,
        WorkflowNotFound, ScheduleNotFound, ApiKeyNotFound, MethodNotAllowed, NotAcceptable,
        RequestTimeout, EventsExpired, BodyTooLarge, UriTooLong, UnsupportedMediaType,
        HeadersTooLarge, LeaseLost, WrongState, AlreadyExists, NotEmpty, PreconditionFailed,
        IdempotencyMismatch, DependencyCycle, QueueFull, QuotaExceeded, TooManyWaiters,
        TooManyRequests, NoLeader, ShuttingDown, IndexNotReached, TooManyConnections,
        OutcomeUnknown, DiskFull, MemoryFull, Unrecognized,
    }
    UniqueEnd { Start, Death }
}
