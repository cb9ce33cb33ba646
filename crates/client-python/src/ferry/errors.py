"""Deprecated names of the exceptions in `ferry_queue.errors`."""

from ferry_queue.errors import (
    ClusterUnavailable,
    FerryError,
    LeaseLost,
    OutcomeUnknown,
    RemoteTraceback,
    RequestRejected,
    TaskFailed,
)

__all__ = [
    "FerryError",
    "LeaseLost",
    "NotWritten",
    "OutcomeUnknown",
    "Refused",
    "RemoteTraceback",
    "TaskFailed",
]

NotWritten = ClusterUnavailable
Refused = RequestRejected
