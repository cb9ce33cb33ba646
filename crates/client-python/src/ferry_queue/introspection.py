"""Reads functions whose annotations may name types that do not exist, or not yet.

From Python 3.14 on, `inspect.signature` and `__annotations__` raise NameError for those.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from typing import Any

LENIENT: dict[str, Any] = {}
if sys.version_info >= (3, 14):
    import annotationlib

    LENIENT["annotation_format"] = annotationlib.Format.FORWARDREF


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Returns the signature. A name that is not defined stays a `ForwardRef`."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, **LENIENT)


def annotated(function: Callable[..., Any]) -> Any:
    """Returns the function within decorators that has the annotations. Can raise NameError.

    From Python 3.14 on, `functools.wraps` copies only `__annotate__`. That lacks assigned
    annotations, and has no effect in a wrapper that is not a function.
    """
    if not hasattr(function, "__annotate__"):
        return function
    return inspect.unwrap(function, stop=lambda it: getattr(it, "__annotations__", None))


def return_annotation_of(function: Callable[..., Any]) -> Any:
    """Returns the annotation of the result as `signature_of` has it, or Any."""
    try:
        return getattr(function, "__annotations__", {}).get("return", Any)
    except NameError:
        signature = signature_of(function)
    return Any if signature.return_annotation is signature.empty else signature.return_annotation
