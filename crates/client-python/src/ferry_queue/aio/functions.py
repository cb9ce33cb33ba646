"""Encodes function calls as tasks, and the exceptions of functions as errors of tasks.

1. The `type` of a task names the function: `module:function`, which the worker imports, or the name
   under which the worker has registered it.
2. The payload contains the arguments. Arguments and results are JSON.
"""

from __future__ import annotations

import importlib
import json
import sys
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from ferry_queue.errors import RemoteTraceback, TaskFailed

F = TypeVar("F", bound=Callable[..., Any])

# Nodes truncate longer errors, which would make the JSON invalid.
ERROR_BYTES_MAX = 4_096


@dataclass(frozen=True)
class Arguments:
    """The arguments of a function call, which the payload of its task contains."""

    args: Sequence[Any]
    kwargs: Mapping[str, Any]
    retry: bool = True
    """If False, the task is dead after the first exception of its function."""

    def payload(self) -> dict[str, Any]:
        """Returns the payload of a new task."""
        payload = {"args": list(self.args), "kwargs": dict(self.kwargs)}
        return payload if self.retry else {**payload, "retry": False}

    @classmethod
    def from_payload(cls, payload: Any) -> Arguments:
        """Decodes the result of `payload`. Any other value becomes the only argument."""
        required = {"args", "kwargs"}
        if isinstance(payload, dict) and required <= payload.keys() <= {*required, "retry"}:
            return cls(**payload)
        return cls([payload], {})


class Functions:
    """The functions that this process can call by name."""

    def __init__(self, modules: Iterable[str] | None = None) -> None:
        """`modules` are the modules that may be imported; the default is any module."""
        self._registered: dict[str, Callable[..., Any]] = {}
        self._modules = None if modules is None else frozenset(modules)

    def register(self, function: F, name: str | None = None) -> F:
        """Registers a function under a name, by default its own name."""
        self._registered[name or function.__name__] = function
        return function

    def name_of(self, function: Callable[..., Any] | str, *, runs_here: bool = False) -> str:
        """Returns the name by which workers find a function; raises TypeError if there is none.

        Functions of the running script are found only by workers of this process, so they are
        accepted only if it has one (`runs_here`).
        """
        if isinstance(function, str):
            return function
        for name, registered in self._registered.items():
            if registered == function:
                return name
        module = getattr(function, "__module__", None)
        qualified = getattr(function, "__qualname__", None)
        name = f"{module}:{qualified}"
        if module not in sys.modules or not qualified or find(name) != function:
            raise TypeError(
                f"{function!r} is not registered and cannot be imported by name: move it to the "
                "top level of a module, or register it here and in each worker"
            )
        if module == "__main__" and not runs_here:
            raise TypeError(
                f"{qualified} is defined in the running script, which workers cannot import: "
                "move it to a module, or register it here and in each worker"
            )
        return name

    def resolve(self, name: str) -> Callable[..., Any]:
        """Returns the function for the `type` of a task; raises LookupError if there is none."""
        if not name:
            raise LookupError(
                'the task has no type: set its field `type` to "module:function", or to the name '
                "of a registered function"
            )
        if name in self._registered:
            return self._registered[name]
        module, _, qualified = name.partition(":")
        if not qualified:
            raise LookupError(
                f"no function is registered as {name}: register it in the worker, "
                'or set the type of the task to "module:function"'
            )
        if self._modules is not None and module not in self._modules:
            raise LookupError(f"this worker may not import {module}: add it to `modules`")
        try:
            importlib.import_module(module)
        except ImportError as error:
            raise LookupError(f"cannot import {module}: {error}") from error
        function = find(name)
        if not callable(function):
            raise LookupError(f"{module} has no function {qualified}")
        found: Callable[..., Any] = function
        return found


def find(name: str) -> object:
    """Returns the object `module:name` of an imported module, or None."""
    module, _, qualified = name.partition(":")
    found: object = sys.modules.get(module)
    for part in qualified.split("."):
        found = getattr(found, part, None)
    return found


def hide_own_frames(error: BaseException) -> None:
    """Removes the frames of this package from the top of a traceback."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__name__", "").startswith("ferry_queue."):
        frames = frames.tb_next
    error.__traceback__ = frames


def encode_error(error: BaseException) -> str:
    """Returns a line that describes an exception, then the exception as JSON.

    The text is short enough for the error of a task.
    """
    kind = type(error)
    message = truncate(str(error), ERROR_BYTES_MAX // 4)
    args: list[Any] = list(error.args)
    try:
        fits = len(json.dumps(args, allow_nan=False)) <= ERROR_BYTES_MAX // 4
    except (TypeError, ValueError):
        fits = False
    fields = {
        "exception": f"{kind.__module__}:{kind.__qualname__}",
        "args": args if fits else [message],
        "message": message,
        "traceback": "",
    }
    summary = truncate(" ".join(f"{kind.__qualname__}: {message}".split()), 200)
    bytes_left = ERROR_BYTES_MAX - len(json.dumps(fields)) - len(f"{summary}\n".encode())
    frames = "".join(traceback.format_tb(error.__traceback__))
    # The last frames are the most useful ones.
    fields["traceback"] = truncate(frames[::-1], bytes_left)[::-1]
    return f"{summary}\n{json.dumps(fields)}"


def truncate(text: str, bytes_max: int) -> str:
    """Shortens a string until its JSON encoding fits."""
    while text and len(json.dumps(text)) > bytes_max:
        text = text[: len(text) * 3 // 4]
    return text


def decode_error(task: dict[str, Any]) -> BaseException:
    """Returns the exception of a dead or expired task.

    The result is a TaskFailed if the task did not fail in a Python worker, or if this process has
    not imported the type of the exception.
    """
    text = task.get("last_error", "")
    try:
        # Workers of release 0da5c6b0 write no line before the JSON.
        fields = json.loads(text.split("\n", 1)[-1])
        name, args, frames = str(fields["exception"]), list(fields["args"]), fields["traceback"]
        message = fields["message"]
    except (ValueError, KeyError, TypeError):
        return TaskFailed(f"task {task['id']} is {task['state']}: {text}".removesuffix(": "))
    error: BaseException
    try:
        kind = find(name)
        if not (isinstance(kind, type) and issubclass(kind, Exception)):
            raise TypeError(f"{name} is not an exception")
        error = kind(*args)
    except Exception:
        error = TaskFailed(f"{name}: {message}")
    error.__cause__ = RemoteTraceback(f"{frames}{name}: {message}")
    return error
