//! The variants of the release.

use super::*;

all_variants! {
    AssignPolicy { Pull, LeastLoaded, BestFit, Spread(_) }
    CatchUp { None, Latest, All }
    CheckedOperation { Enqueue(_, _), Ack(_, _), Nack(_, _), Cancel(_), Require(_, _) }
    Due { At(_), After(_) }
    EnqueueRequest { One(_), Many(_) }
    NodeRole { Leader, Follower, Learner }
    OnDependencyFailure { Cancel, Run }
    Operation { Enqueue(_), Ack(_), Nack(_), Cancel(_), Require(_) }
    OperationResult { Task(_), Enqueued(_) }
    Outcome { Done(_), Failed(_), Released }
    Overlap { Allow, Skip }
    Payload { Json(_), Bytes(_) }
    PurgedState { Ready, Dead, All }
    Recurrence { Cron(_, _), EveryMs(_) }
    TaskState { Scheduled, Blocked, Ready, Leased, Retrying, Succeeded, Dead, Cancelled, Expired }
    UniqueUntil { Done, Millis(_) }
    WorkflowState { Running, Succeeded, Failed, Cancelled }
}

some_variants! {
    Action { Ack(_), Nack(_), Extend(_) }
    Cause {
        Connection { url: _, message: _ }, Timeout { url: _ }, Problem { url: _, problem: _ },
        Malformed { url: _, message: _ },
    }
    Code {
        MalformedJson, InvalidArgument, UnknownField, NotFound, QueueNotFound, TaskNotFound,
        LeaseNotFound, NodeNotFound, LimitNotFound, WorkerNotFound, WorkflowNotFound,
        ScheduleNotFound, MethodNotAllowed, NotAcceptable, RequestTimeout, EventsExpired,
        BodyTooLarge, UriTooLong, UnsupportedMediaType, HeadersTooLarge, LeaseLost, WrongState,
        AlreadyExists, NotEmpty, PreconditionFailed, IdempotencyMismatch, DependencyCycle,
        QueueFull, QuotaExceeded, TooManyWaiters, NoLeader, ShuttingDown, IndexNotReached,
        ForwardingLoop, TooManyConnections, OutcomeUnknown, DiskFull, Unrecognized,
    }
    Error { Refused(_), NotWritten { cause: _ }, Unknown { key: _, cause: _ }, Invalid(_) }
    Event { Handled(_, _), Settled(_) }
    TaskChange {
        Enqueued, Due, Leased, Extended, Released, Acked, Nacked, LeaseExpired, Cancelled, Expired,
        Retried, RunNow, Redriven, Unblocked, Removed, DependencyEnded,
    }
}
