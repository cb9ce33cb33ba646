"""Applications: declared functions, their jobs and their workflows."""

from ferry_queue.app.app import App
from ferry_queue.app.buffer import EnqueueBuffer
from ferry_queue.app.context import Context, Failure
from ferry_queue.app.hooks import JobEvent, RunningWorker
from ferry_queue.app.job import GroupJob, Job, JobStatus
from ferry_queue.app.jobs import Jobs
from ferry_queue.app.options import Options, QueueOptions, ScheduleOptions
from ferry_queue.app.steps import Group, Step, group
from ferry_queue.app.task import TaskFunction
from ferry_queue.app.updates import Chunk, JobUpdate, StepStatus

__all__ = [
    "App",
    "Chunk",
    "Context",
    "EnqueueBuffer",
    "Failure",
    "Group",
    "GroupJob",
    "Job",
    "JobEvent",
    "JobStatus",
    "JobUpdate",
    "Jobs",
    "Options",
    "QueueOptions",
    "RunningWorker",
    "ScheduleOptions",
    "Step",
    "StepStatus",
    "TaskFunction",
    "group",
]
