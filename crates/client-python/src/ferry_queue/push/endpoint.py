"""Code shared by the ASGI and WSGI handlers."""

from __future__ import annotations

import atexit
import contextlib
import logging
import math
import threading
from typing import TYPE_CHECKING, Any

from ferry_queue.app.hooks import entered
from ferry_queue.app.options import check_number
from ferry_queue.options import Duration, milliseconds
from ferry_queue.process import Identity, identity
from ferry_queue.push.messages import Refusal, Secrets, Verifier
from ferry_queue.system import has_gevent

if TYPE_CHECKING:
    from ferry_queue.app.app import App

log = logging.getLogger("ferry_queue.worker")


class Endpoint:
    """Starts the application in each process that gets a task, so a server may fork before."""

    def __init__(self, app: App, secret: Secrets, deploy_wait: Duration) -> None:
        self._app = app
        self._verifier = Verifier(secret)
        self._deploy_wait = (milliseconds(deploy_wait) or 0) / 1000
        check_number("deploy_wait", self._deploy_wait, 0.0, math.inf)
        self._opening = threading.Lock()
        # The entered hooks, by their process.
        self._hooks: dict[Identity, contextlib.ExitStack[Any]] = {}

    @property
    def _is_open(self) -> bool:
        return identity() in self._hooks

    def _open(self) -> None:
        """Imports the tasks and enters the hooks, once. After a failure, the next task retries."""
        with self._opening:
            if self._is_open:
                return
            if has_gevent():
                raise Refusal(503, "tasks cannot run with gevent: use a server with threads")
            try:
                self._app._load_for_deploy()
                # Reads the settings of the connection, which may be wrong. It does not connect.
                _ = self._app._producer.cluster
                self._hooks[identity()] = entered(self._app._hooks.of_process)
            except Exception:
                log.exception("cannot start the application")
                raise Refusal(503, "the application cannot start: see its log") from None
            atexit.register(self._close)

    def _close(self) -> None:
        if hooks := self._hooks.pop(identity(), None):
            hooks.close()
