"""Code shared by the ASGI and WSGI handlers."""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import decimal
import logging
import threading
from typing import Any

from ferry_queue.process import Identity, identity
from ferry_queue.push.messages import Refusal, Secrets, Verifier
from ferry_queue.push.receiver import Served
from ferry_queue.system import has_gevent

log = logging.getLogger("ferry_queue.worker")


class Endpoint:
    """Starts the application in each process that gets a task, so a server may fork before."""

    def __init__(self, app: Served, secret: Secrets) -> None:
        self._app = app
        self._verifier = Verifier(secret)
        # Has the variables that the hooks have set, but none of the request that has entered them.
        self._context = contextvars.Context()
        self._context.run(decimal.setcontext, decimal.getcontext().copy())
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
                self._hooks[identity()] = self._enter()
            except Exception:
                log.exception("cannot start the application")
                raise Refusal(503, "the application cannot start: see its log") from None
            atexit.register(self._close)

    def _enter(self) -> contextlib.ExitStack[Any]:
        context, exits = contextvars.copy_context(), contextlib.ExitStack()
        # Unlike other variables, this one is changed in place.
        context.run(decimal.setcontext, self._context.run(decimal.getcontext))
        exits.callback(context.run, context.run(self._app.open).close)
        for variable, value in context.items():
            if variable.get(self) is not value:
                self._context.run(variable.set, value)
        return exits

    def _close(self) -> None:
        if hooks := self._hooks.pop(identity(), None):
            hooks.close()
