"""Names of the Python packages: the items in `__all__`, with their public members.

python ferry_queue.Executor(queue='calls', *, lease=30.0)    a callable and its parameters
python ferry_queue.aio.Task.result(self, timeout=None) async
python ferry_queue.aio.Task.task_id                          an attribute
python ferry_queue.LeaseLost extends ferry_queue.errors.FerryError
python ferry_queue.errors.LeaseLost is ferry_queue.LeaseLost    its module, as in pickles
"""

from __future__ import annotations

import ast
import functools
import importlib
import inspect
import pkgutil
import re
from collections.abc import Iterator
from inspect import Parameter
from pathlib import Path
from typing import Any

PROTOCOLS = {"__aenter__", "__aexit__", "__await__", "__enter__", "__exit__", "__setstate__"}
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
MISSING = object()


class Source(str):
    """The text of a default value, which a signature shows without quotes."""

    def __repr__(self) -> str:
        return str(self)


def names(sources: Path) -> set[str]:
    """Returns the lines of the packages in a folder, which must be first in `sys.path`."""
    lines: set[str] = set()
    for file in sources.rglob("__init__.py"):
        package = importlib.import_module(".".join(file.parent.relative_to(sources).parts))
        assert package.__file__ == str(file), f"{package} was not imported from {sources}"
        for name in getattr(package, "__all__", []):
            lines.update(item_names(f"{package.__name__}.{name}", getattr(package, name)))
    return {f"python {line}" for line in lines}


def broken(released: set[str]) -> set[str]:
    """Returns the released lines that the installed packages do not satisfy."""
    return {line for line in released if not is_satisfied(line.removeprefix("python "))}


def item_names(path: str, item: Any) -> Iterator[str]:
    """Yields the lines of a class or a function."""
    yield describe(path, item)
    if callable(item) and f"{item.__module__}.{item.__qualname__}" != path:
        yield f"{item.__module__}.{item.__qualname__} is {path}"
    if not inspect.isclass(item):
        return
    for base in item.__bases__:
        if base is not object:
            yield f"{path} extends {base.__module__}.{base.__qualname__}"
    for name in members(item):
        if not name.startswith("_") or name in PROTOCOLS:
            yield describe(f"{path}.{name}", getattr(item, name, None))


@functools.cache
def members(kind: type) -> set[str]:
    """Returns the members that Ferry defines, including attributes that methods assign."""
    found: set[str] = set()
    for base in kind.__mro__:
        if base.__module__.startswith("ferry"):
            found.update(vars(base))
            for node in ast.walk(ast.parse(inspect.getsource(base))):
                is_assigned = isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
                if is_assigned and (match := re.fullmatch(r"self\.(\w+)", ast.unparse(node))):
                    found.add(match[1])
    return found


def describe(path: str, item: Any) -> str:
    """Returns the path of an item, with its parameters if it is callable."""
    if not callable(item):
        return path
    suffix = " async" if inspect.iscoroutinefunction(item) else ""
    return f"{path}{inspect.Signature(parameters(item))}{suffix}"


def parameters(item: Any) -> list[Parameter]:
    """Returns the parameters of a callable without annotations, and with defaults as text."""
    try:
        signature = inspect.signature(item)
    except ValueError:
        # An exception without its own constructor.
        return [Parameter("args", Parameter.VAR_POSITIONAL)]
    return [
        Parameter(name, found.kind)
        if found.default is Parameter.empty
        else Parameter(name, found.kind, default=Source(repr(found.default)))
        for name, found in signature.parameters.items()
    ]


def parse_parameters(text: str) -> list[Parameter]:
    """Returns the parameters in a text such as `(a, b=1)`."""
    # A dataclass prints this default, which is no expression.
    text = text.replace("=<factory>", "=_factory_")
    function = ast.parse(f"def f{text}: pass").body[0]
    assert isinstance(function, ast.FunctionDef)
    found = function.args

    def parameter(argument: ast.arg, kind: Any, default: ast.expr | None = None) -> Parameter:
        if default is None:
            return Parameter(argument.arg, kind)
        value = Source(ast.unparse(default).replace("_factory_", "<factory>"))
        return Parameter(argument.arg, kind, default=value)

    positional = found.posonlyargs + found.args
    defaults = [None] * (len(positional) - len(found.defaults)) + found.defaults
    result = [
        parameter(argument, POSITIONAL[argument in found.args], default)
        for argument, default in zip(positional, defaults, strict=True)
    ]
    if found.vararg:
        result.append(parameter(found.vararg, Parameter.VAR_POSITIONAL))
    for argument, keyword_default in zip(found.kwonlyargs, found.kw_defaults, strict=True):
        result.append(parameter(argument, Parameter.KEYWORD_ONLY, keyword_default))
    if found.kwarg:
        result.append(parameter(found.kwarg, Parameter.VAR_KEYWORD))
    return result


def accepts_all_calls(before: list[Parameter], after: list[Parameter]) -> bool:
    """Returns True if every valid call of `before` binds the same values in `after`."""
    positional = [new for new in after if new.kind in POSITIONAL]
    named = {new.name: new for new in after if new.kind in NAMED}
    unmatched = {new.name: new for new in after}
    for position, old in enumerate(before):
        new: Parameter | None
        if old.kind in VARIADIC:
            new = next((new for new in after if new.kind == old.kind), None)
            if old.kind == Parameter.VAR_POSITIONAL and len(positional) != position:
                return False
        elif old.kind in POSITIONAL:
            new = positional[position] if position < len(positional) else None
        else:
            new = named.get(old.name)
        if new is None or (old.kind in NAMED and named.get(old.name) is not new):
            return False
        if old.default is not Parameter.empty and old.default != new.default:
            return False
        unmatched.pop(new.name, None)
    added = [new for new in unmatched.values() if new.kind not in VARIADIC]
    # A new name would capture an argument that went to `**kwargs`.
    if any(old.kind == Parameter.VAR_KEYWORD for old in before) and added:
        return False
    return all(new.default is not Parameter.empty for new in added)


def is_satisfied(line: str) -> bool:
    """Returns True if the installed packages allow everything that a line describes."""
    match = re.fullmatch(r"([\w.]+)(?:(\(.*\))( async)?| (is|extends) (\S+))?", line)
    assert match, f"cannot parse {line}"
    path, signature, is_async, relation, other_path = match.groups()
    item = find(path)
    if item is MISSING:
        owner_path, _, name = path.rpartition(".")
        owner = find(owner_path)
        return line == path and inspect.isclass(owner) and name in members(owner)
    if relation == "is":
        return item is find(other_path)
    if relation == "extends":
        base = find(other_path)
        return inspect.isclass(item) and inspect.isclass(base) and issubclass(item, base)
    if signature is None:
        return not inspect.isfunction(item)
    return (
        callable(item)
        and inspect.iscoroutinefunction(item) == bool(is_async)
        and accepts_all_calls(parse_parameters(signature), parameters(item))
    )


def find(path: str) -> Any:
    """Returns the object with a dotted path, or `MISSING`."""
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        return MISSING
