"""The options of a worker."""

from __future__ import annotations

import dataclasses
import math
import os
import secrets
import socket
from collections.abc import Sequence

from ferry_queue.app.steps import safe_name
from ferry_queue.running.attempt import DEPLOY_WAIT


def new_name() -> str:
    """Returns a name that no other worker has, even in a container with the same process id."""
    return safe_name(f"{socket.gethostname()[:56]}-{os.getpid()}-{secrets.token_hex(6)}")


@dataclasses.dataclass
class Settings:
    """The options of the command."""

    # The application as `module:attribute`, which child processes import.
    path: str = ""
    mode: str = "threads"
    slots: int = 10
    # The default is all queues of the application.
    queues: Sequence[str] = ()
    name: str = dataclasses.field(default_factory=new_name)
    resources: dict[str, int] = dataclasses.field(default_factory=dict)
    labels: dict[str, str] = dataclasses.field(default_factory=dict)
    session: float = 10.0
    log_level: str = "info"
    drain: bool = False
    reload: bool = False
    grace: float = 25.0
    deploy_wait: float = DEPLOY_WAIT
    hung_after: float = 10.0
    declare: str = "changes"
    prune_schedules: bool = True
    # The queues that have slots of their own.
    queue_slots: dict[str, int] = dataclasses.field(default_factory=dict)
    health: tuple[str, int] | None = None
    max_jobs: float = math.inf
    max_memory: float = math.inf
    prefetch: int | None = None
