"""Background tasks, distributed queues and executors on a Ferry cluster.

`App` declares the tasks of an application, which the command `ferry-worker` runs.

`DistributedQueue` and `Executor` have the interfaces of `queue.Queue` and
`concurrent.futures.Executor`. `DistributedTaskScheduler` adds priorities, retries, dependencies and
resources. `ferry_queue.aio` contains the queue and the scheduler for asyncio.
"""

from ferry_queue.aio.report import TaskLogHandler, report_progress
from ferry_queue.app import (
    App,
    Chunk,
    Context,
    EnqueueBuffer,
    Failure,
    Group,
    GroupJob,
    Job,
    JobEvent,
    Jobs,
    JobStatus,
    JobUpdate,
    Options,
    RunningWorker,
    Step,
    StepStatus,
    TaskFunction,
    group,
)
from ferry_queue.durable.records import RunResult, Signal
from ferry_queue.durable.sums import Sums
from ferry_queue.errors import (
    ChildFailed,
    ClusterUnavailable,
    FerryError,
    JobNotFound,
    LeaseLost,
    NonRetryableError,
    OutcomeUnknown,
    PartlyEnqueued,
    RemoteTraceback,
    RequestRejected,
    RetryAfter,
    RunFailed,
    Snooze,
    TaskCancelled,
    TaskFailed,
    UnconfirmedJobs,
    ValueDamaged,
    ValueUnavailable,
)
from ferry_queue.executor import Executor
from ferry_queue.future import TaskFuture
from ferry_queue.options import Retry, TaskOptions
from ferry_queue.queue import DistributedQueue
from ferry_queue.relay.rows import OutboxRow
from ferry_queue.scheduler import DistributedTaskScheduler
from ferry_queue.transport.envelopes import ValueStore

__all__ = [
    "App",
    "ChildFailed",
    "Chunk",
    "ClusterUnavailable",
    "Context",
    "DistributedQueue",
    "DistributedTaskScheduler",
    "EnqueueBuffer",
    "Executor",
    "Failure",
    "FerryError",
    "Group",
    "GroupJob",
    "Job",
    "JobEvent",
    "JobNotFound",
    "JobStatus",
    "JobUpdate",
    "Jobs",
    "LeaseLost",
    "NonRetryableError",
    "Options",
    "OutboxRow",
    "OutcomeUnknown",
    "PartlyEnqueued",
    "RemoteTraceback",
    "RequestRejected",
    "Retry",
    "RetryAfter",
    "RunFailed",
    "RunResult",
    "RunningWorker",
    "Signal",
    "Snooze",
    "Step",
    "StepStatus",
    "Sums",
    "TaskCancelled",
    "TaskFailed",
    "TaskFunction",
    "TaskFuture",
    "TaskLogHandler",
    "TaskOptions",
    "UnconfirmedJobs",
    "ValueDamaged",
    "ValueStore",
    "ValueUnavailable",
    "group",
    "report_progress",
]
