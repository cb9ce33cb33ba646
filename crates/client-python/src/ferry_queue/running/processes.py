"""Runs each function in a child process, which can be stopped and whose crash harms no other task.

A child runs one task after another. It is started like a new program, not forked, so it shares no
connections or locks with its parent. They exchange lines of JSON; `child.py` is the other end.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
import os
import signal
import socket
from collections.abc import Callable, Sequence
from typing import Any

from ferry_queue import system
from ferry_queue.running.attempt import Attempt
from ferry_queue.running.outcome import Outcome
from ferry_queue.transport.documents import repair

# Seconds between the request to stop a function and SIGKILL.
KILL_AFTER = 2.0
# Seconds that an idle child has to exit.
EXIT_TIME = 5.0
# Seconds until another child is started after one has failed to start.
RESTART_DELAY = 1.0
LINE_BYTES_MAX = 2 << 30

log = logging.getLogger("ferry_queue.worker")


class ChildFailed(Exception):
    """A child has ended before it was ready for tasks."""


class Child(asyncio.Protocol):
    """One child process, which leads its own process group."""

    def __init__(self, on_idle: Callable[[Child], None]) -> None:
        self.is_ready = False
        # The number of its calls so far, and its resident memory after the last one.
        self.calls = self.memory = 0
        keeper = asyncio.current_task()
        assert keeper is not None
        # The asyncio task that waits for the process.
        self.keeper = keeper
        self._on_idle = on_idle
        self._running: tuple[Attempt, Callable[[Outcome], None]] | None = None
        self._received = bytearray()
        self._transport: asyncio.Transport
        self._process: asyncio.subprocess.Process

    async def run(self, command: Sequence[str], on_exit: Callable[[Child], None]) -> str:
        """Starts the process, and waits until it has ended. Returns how it ended."""
        loop = asyncio.get_running_loop()
        own, other = socket.socketpair()
        # The child ends when the kernel closes this pipe, however its parent has died.
        lifeline, kept = os.pipe()
        with own, other, os.fdopen(lifeline), os.fdopen(kept, "w"):
            inherited = (other.fileno(), lifeline)
            self._process = await asyncio.create_subprocess_exec(
                *command,
                *map(str, inherited),
                stdin=asyncio.subprocess.DEVNULL,
                pass_fds=inherited,
                start_new_session=True,
            )
            try:
                self._transport, _ = await loop.create_unix_connection(lambda: self, sock=own)
                await self._process.wait()
            finally:
                on_exit(self)
                self._signal("SIGKILL")
                with contextlib.suppress(AttributeError):
                    self._transport.abort()
                ending = describe_exit(await self._process.wait())
        if self._running is not None:
            self._finish(Outcome.failed(f"the process of the task {ending}"))
        return ending

    def start(self, attempt: Attempt, done: Callable[[Outcome], None]) -> None:
        """Sends a task to the idle child."""
        self._running = attempt, done
        attempt.on_interrupt = self._stop
        attempt.on_hand_over = lambda: self._transport.write(b"null\n")
        self._transport.write(json.dumps(attempt.task).encode() + b"\n")

    def dismiss(self) -> None:
        """Closes the connection, which makes the idle child exit."""
        self._transport.close()
        asyncio.get_running_loop().call_later(EXIT_TIME, self._kill_if_running)

    def data_received(self, data: bytes) -> None:
        """Called by the event loop."""
        self._received += data
        if b"\n" not in data and len(self._received) < LINE_BYTES_MAX:
            return
        *lines, self._received = self._received.split(b"\n")
        try:
            for line in lines:
                self._process_message(json.loads(line))
            if not lines:
                raise ValueError("the line is too long")
        except (ValueError, LookupError, TypeError):
            # The function has written to the connection.
            self._signal("SIGKILL")

    def _process_message(self, message: dict[str, Any]) -> None:
        if not self.is_ready:
            self.is_ready = True
            self._on_idle(self)
        elif self._running is None or self._running[0].is_interrupted:
            # An interrupted attempt ends with its process.
            return
        elif "progress" in message:
            self._running[0].report.set_progress(message["progress"], message.get("job", ""))
        elif "chunk" in message:
            self._running[0].report.emit(*message["chunk"])
        elif "step" in message:
            self._running[0].report.note_step(*message["step"])
        elif "wait" in message:
            self._running[0].count_wait(message["wait"])
        elif "line" in message:
            self._running[0].report.add_line(message["line"])
        else:
            outcome = Outcome.of_message(message)
            self.calls, self.memory = self.calls + 1, int(message["memory"])
            self._on_idle(self)
            self._finish(outcome)

    def _finish(self, outcome: Outcome) -> None:
        assert self._running is not None
        (attempt, done), self._running = self._running, None
        attempt.on_interrupt = attempt.on_hand_over = None
        done(outcome)

    def _stop(self) -> None:
        self._signal("SIGINT")
        asyncio.get_running_loop().call_later(KILL_AFTER, self._kill_if_running)

    def _kill_if_running(self) -> None:
        if self._process.returncode is None:
            self._signal("SIGKILL")

    def _signal(self, name: str) -> None:
        system.signal_group(self._process.pid, name)


class ProcessRunner:
    """A runner with one child for each slot. A child that has ended is replaced."""

    stop_time = KILL_AFTER + 0.5

    def __init__(
        self,
        command: Sequence[str],
        slots: int,
        max_jobs: float = math.inf,
        max_memory: float = math.inf,
    ) -> None:
        """`command` calls `child.serve` with two more arguments."""
        # The number of children that are ready for tasks, whether idle or busy.
        self.slots = 0
        self._command = command
        self._size = slots
        self._max_jobs, self._max_memory = max_jobs, max_memory
        self._ready: set[Child] = set()
        self._idle: list[Child] = []
        self._is_closed = False
        self._keepers: set[asyncio.Task[None]] = set()
        # The keepers of children that were dismissed and have not ended yet.
        self._leaving: set[asyncio.Task[None]] = set()
        self._opened = asyncio.get_running_loop().create_future()
        self._on_more_slots: Callable[[], None] = lambda: None

    async def open(self, on_more_slots: Callable[[], None]) -> None:
        """Starts the children. Raises ChildFailed if one of them cannot start."""
        self._on_more_slots = on_more_slots
        self.resize(self._size)
        await self._opened

    @property
    def has_room(self) -> bool:
        """True if a child is idle."""
        return bool(self._idle)

    def resize(self, slots: int) -> None:
        """Starts children, or dismisses those that are idle or become so."""
        self._size = slots
        while len(self._keepers) < slots and not self._is_closed:
            self._keepers.add(asyncio.create_task(self._keep_child()))
        while len(self._ready) > slots and self._idle:
            self._retire(self._idle[-1])

    def start(self, attempt: Attempt, done: Callable[[Outcome], None]) -> None:
        """Starts an attempt. Calls `done` once, when its function or its process has ended."""
        self._idle.pop().start(attempt, done)

    async def aclose(self) -> None:
        """Lets idle children exit, so that their `atexit` functions run, and kills the rest."""
        self._is_closed = True
        for child in list(self._idle):
            self._retire(child)
        if self._leaving:
            await asyncio.wait(self._leaving, timeout=EXIT_TIME)
        for keeper in self._keepers:
            keeper.cancel()
        await asyncio.gather(*self._keepers, return_exceptions=True)

    async def _keep_child(self) -> None:
        while not self._is_closed:
            child = Child(self._on_idle)
            try:
                ending = await child.run(self._command, self._on_exit)
            except OSError as error:
                ending = f"could not be started: {repair(str(error))}"
            self._leaving.discard(child.keeper)
            if len(self._keepers) > self._size:
                self._keepers.discard(child.keeper)
                return
            if child.is_ready:
                continue
            if not self._opened.done():
                self._opened.set_exception(ChildFailed(f"a process for tasks {ending}"))
                return
            log.error("a new process for tasks %s", ending)
            await asyncio.sleep(RESTART_DELAY)

    def _retire(self, child: Child) -> None:
        self._on_exit(child)
        self._leaving.add(child.keeper)
        child.dismiss()

    def _on_idle(self, child: Child) -> None:
        if is_large := child.memory > self._max_memory:
            log.info("replacing a process that has grown to %d MB", child.memory // 10**6)
        if (
            is_large
            or child.calls >= self._max_jobs
            or len(self._ready) + (child not in self._ready) > self._size
        ):
            return self._retire(child)
        self._idle.append(child)
        if child not in self._ready:
            self._ready.add(child)
            self.slots = len(self._ready)
            if self.slots >= self._size and not self._opened.done():
                self._opened.set_result(None)
            self._on_more_slots()

    def _on_exit(self, child: Child) -> None:
        self._ready.discard(child)
        self._idle = [other for other in self._idle if other is not child]
        self.slots = len(self._ready)


def describe_exit(status: int) -> str:
    """Returns the end of a sentence about a process with an exit status."""
    if status >= 0:
        return f"exited with code {status}"
    try:
        name = signal.Signals(-status).name
    except ValueError:
        name = f"signal {-status}"
    return f"was killed by {name}" + ", perhaps for lack of memory" * (name == "SIGKILL")
