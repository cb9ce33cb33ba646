"""Starts the process of one container for containers.py, and exits with its exit code."""

import ctypes
import json
import os
import resource
import signal
import socket
import sys
from typing import Any

NEW_MOUNTS, NEW_HOST_NAME, NEW_IPC, NEW_PIDS, NEW_NETWORK = (1 << n for n in (17, 26, 27, 29, 30))
READ_ONLY, REMOUNT, BIND, RECURSIVE, PRIVATE = (1 << n for n in (0, 5, 12, 14, 18))
PR_SET_NO_NEW_PRIVS = 38

libc = ctypes.CDLL(None, use_errno=True)


def call(name: str, *arguments: str | int) -> None:
    """Calls a function of the C library, and raises its error."""
    values = [a.encode() if isinstance(a, str) else ctypes.c_long(a) for a in arguments]
    if getattr(libc, name)(*values) != 0:
        raise OSError(ctypes.get_errno(), f"{name}{arguments}: {os.strerror(ctypes.get_errno())}")


def create(path: str, is_folder: bool) -> None:
    """Creates a mount point, unless it exists."""
    if not os.path.exists(path):
        os.makedirs(path if is_folder else os.path.dirname(path), exist_ok=True)
        if not is_folder:
            os.mknod(path)


def mount_root(spec: dict[str, Any]) -> None:
    """Mounts a writable layer over the image, and the volumes in it."""
    root, layer = spec["root"], spec["layer"]
    call("mount", "none", "/", 0, RECURSIVE | PRIVATE, 0)
    call("mount", "tmpfs", layer, "tmpfs", 0, 0)
    for name in ["upper", "work"]:
        os.mkdir(f"{layer}/{name}")
    options = f"lowerdir={root},upperdir={layer}/upper,workdir={layer}/work"
    call("mount", "overlay", root, "overlay", 0, options)
    for kind, target in [("proc", "/proc"), ("tmpfs", "/dev")]:
        create(root + target, is_folder=True)
        call("mount", kind, root + target, kind, 0, 0)
    for number, name in enumerate(["stdin", "stdout", "stderr"]):
        os.symlink(f"/proc/self/fd/{number}", f"{root}/dev/{name}")
    devices = [(f"/dev/{name}",) * 2 + (False,) for name in ["null", "zero", "random", "urandom"]]
    for source, target, _ in devices + spec["mounts"]:
        create(root + target, os.path.isdir(source))
        call("mount", source, root + target, 0, BIND, 0)
    protected = [target for _, target, read_only in spec["mounts"] if read_only]
    for target in protected + ["/"] * spec["read_only"]:
        call("mount", "none", root + target, 0, REMOUNT | BIND | READ_ONLY, 0)


def become_container(spec: dict[str, Any]) -> None:
    """Replaces this process with the command, which runs without capabilities."""
    os.umask(0o022)
    if spec["network"]:
        call("setns", os.open(spec["network"], os.O_RDONLY), NEW_NETWORK)
    else:
        call("unshare", NEW_NETWORK)
    call("unshare", NEW_MOUNTS | NEW_HOST_NAME | NEW_IPC)
    socket.sethostname(spec["hostname"])
    mount_root(spec)
    os.get_exec_path()  # Imports a module that the image does not have.
    os.chroot(spec["root"])
    os.chdir(spec["workdir"])
    if spec["open_files"]:
        limit = min(spec["open_files"], resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    call("prctl", PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    os.setgroups(spec["groups"])
    os.setgid(spec["gid"])
    os.setuid(spec["uid"])
    for number in [signal.SIGINT, signal.SIGQUIT, signal.SIGPIPE, signal.SIGXFSZ]:
        signal.signal(number, signal.SIG_DFL)
    os.execvpe(spec["command"][0], spec["command"], spec["env"])


if __name__ == "__main__":
    spec = json.loads(sys.argv[1])
    os.set_inheritable(spec["pid_pipe"], False)
    call("unshare", NEW_PIDS)
    if (pid := os.fork()) == 0:
        become_container(spec)
    os.write(spec["pid_pipe"], str(pid).encode())
    os.close(spec["pid_pipe"])
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    sys.exit(code if code >= 0 else 128 - code)
