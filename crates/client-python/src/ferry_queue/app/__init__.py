"""Applications: declared functions, their jobs and their workflows."""

from ferry_queue.app.app import App
from ferry_queue.app.context import Context
from ferry_queue.app.job import GroupJob, Job, JobStatus
from ferry_queue.app.options import Options, QueueOptions, ScheduleOptions
from ferry_queue.app.steps import Group, Step, group
from ferry_queue.app.task import TaskFunction

__all__ = [
    "App",
    "Context",
    "Group",
    "GroupJob",
    "Job",
    "JobStatus",
    "Options",
    "QueueOptions",
    "ScheduleOptions",
    "Step",
    "TaskFunction",
    "group",
]
