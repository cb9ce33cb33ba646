"""Carries an exception from a child process to the log of its worker, for tools such as Sentry.

The copy has the name, the message and the frames of the original, and runs none of its code.
"""

from __future__ import annotations

import sys
import traceback
from types import TracebackType
from typing import Any

from ferry_queue.running.exceptions import message_of

FRAMES_MAX = 50
RETURN_FRAME = compile("get_frame()", "", "eval")


def sketch_of(error: BaseException | None) -> dict[str, Any] | None:
    """Returns an exception as JSON values, or None if that fails."""
    if error is None:
        return None
    try:
        frames = list(traceback.walk_tb(error.__traceback__))[-FRAMES_MAX:]
        return {
            "module": str(type(error).__module__),
            "name": type(error).__name__,
            "message": message_of(error),
            "frames": [
                (
                    it.f_code.co_filename,
                    line or 1,
                    it.f_code.co_name,
                    str(it.f_globals.get("__name__")),
                )
                for it, line in frames
            ],
        }
    except BaseException:
        return None


def exception_from(sketch: dict[str, Any]) -> Exception:
    """Reverses `sketch_of`."""
    frames = None
    for file, line, function, module in reversed(sketch["frames"]):
        # Python creates a frame only by running code.
        code = RETURN_FRAME.replace(co_filename=file, co_name=function, co_firstlineno=line)
        frame = eval(code, {"__name__": module, "get_frame": sys._getframe}, {})
        frames = TracebackType(frames, frame, -1, line)
    kind: type[Exception] = type(sketch["name"], (Exception,), {"__module__": sketch["module"]})
    return kind(sketch["message"]).with_traceback(frames)
