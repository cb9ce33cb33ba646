"""The calls that differ between Linux, macOS and Windows."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

HAS_PROCESS_MODE = sys.platform != "win32"
# Seconds for which a wait may block, if Ctrl-C cannot interrupt it.
WAIT_MAX = 0.2 if sys.platform == "win32" else None
# Seconds that `ps` has to list the processes.
LIST_TIME = 2.0
# Kills its process group at the end of its input. It runs in the background, so that a task that
# waits for all its children does not wait for it.
GUARDIAN = "trap '' HUP INT TERM; exec 3<&0; (read line <&3; kill -s KILL 0) &"

if sys.platform == "win32":
    STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGBREAK)
    HANGUP_SIGNALS = ()
else:
    import fcntl
    import resource

    STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
    HANGUP_SIGNALS = (signal.SIGHUP,)


def core_count() -> int:
    """Returns the number of cores that this process may use."""
    if sys.platform == "linux":
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def resident_bytes() -> int:
    """Returns the memory of this process. Outside Linux, returns its peak."""
    if sys.platform == "win32":
        raise NotImplementedError("Windows has no process mode")
    else:
        with contextlib.suppress(OSError):
            return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()
        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit


def new_background_loop() -> asyncio.AbstractEventLoop:
    """Returns an event loop for another thread."""
    if sys.platform == "win32" and threading.current_thread() is threading.main_thread():
        # Ctrl-C would wake the new loop, and not that of the application.
        wakeup = signal.set_wakeup_fd(-1)
        try:
            return asyncio.new_event_loop()
        finally:
            signal.set_wakeup_fd(wakeup)
    return asyncio.new_event_loop()


def start_group(command: Sequence[str], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Starts a program in its own process group, which Ctrl-C does not reach."""
    if sys.platform == "win32":
        flags = subprocess.CREATE_NEW_PROCESS_GROUP
        return subprocess.Popen(command, env=environment, creationflags=flags)
    return subprocess.Popen(command, env=environment, start_new_session=True)


def request_stop(process: subprocess.Popen[bytes]) -> None:
    """Sends a stop signal to a program of `start_group`. Windows without a console kills it."""
    if sys.platform == "win32" and process.poll() is None:
        # Some versions of Python report the failure as a SystemError.
        with contextlib.suppress(OSError, SystemError):
            process.send_signal(signal.CTRL_BREAK_EVENT)
            return
    process.terminate()


def signal_group(group: int, name: str) -> None:
    """Signals a process group, unless it has ended."""
    if sys.platform != "win32":
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(group, signal.Signals[name])


def kill_group_on_close(pipe: int) -> None:
    """Arranges that this process group is killed when the other end of a pipe is closed."""
    if sys.platform == "linux":
        fcntl.fcntl(pipe, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(pipe, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)
    else:
        # A thread could not act while a task holds the interpreter's lock.
        subprocess.run(["/bin/sh", "-c", GUARDIAN], stdin=pipe, env={}, check=True)


def session_processes() -> list[tuple[int, int]]:
    """Returns the ids of each process in this session and of its parent. Windows has none."""
    found: list[tuple[int, int]] = []
    if sys.platform == "linux":
        for file in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError, ValueError):
                _, parent, _, session, *_ = (file / "stat").read_bytes().rpartition(b")")[2].split()
                if int(session) == os.getsid(0):
                    found.append((int(file.name), int(parent)))
    elif sys.platform != "win32":
        command = ["/bin/ps", "-A", "-o", "pid=", "-o", "ppid="]
        try:
            lines = subprocess.check_output(command, timeout=LIST_TIME).splitlines()
        except (OSError, subprocess.SubprocessError):
            lines = []
        for line in lines:
            with contextlib.suppress(OSError, ValueError):
                process, parent = map(int, line.split())
                if os.getsid(process) == os.getsid(0):
                    found.append((process, parent))
    return found


def has_gevent() -> bool:
    """Returns True if gevent has replaced the threads, without which tasks would hang."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "queue")))
