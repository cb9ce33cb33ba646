"""Keeps the `model_fields_set` of Pydantic models on their way through JSON.

The JSON of a model has all its fields, for other languages and for values from a `default_factory`.
One more key names those that were not set. Types that reject it get the value without it.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Iterator
from typing import Any

NOTE = "$ferry:unset"


def is_model(value: Any) -> bool:
    """Returns True for an instance of a Pydantic model, without importing Pydantic."""
    return hasattr(type(value), "__pydantic_fields_set__")


def fields_of(value: Any) -> dict[str, Any]:
    """Returns the fields of a model or of a Pydantic dataclass, and none for other values."""
    fields = "model_fields" if is_model(value) else "__pydantic_fields__"
    return getattr(type(value), fields, {})


def add_notes(value: Any, dumped: Any, loaded: Any) -> bool:
    """Names the unset fields of each model that is `loaded` as one. Returns False for none."""
    typed = {id(document) for _, document in models_in(loaded, dumped)}
    has_unset = False
    for model, document in models_in(value, dumped) if typed else ():
        if id(document) not in typed:
            continue
        fields = type(model).model_fields
        names = [name for name in fields if name not in model.model_fields_set]
        if names and model.model_config.get("extra") in ("forbid", "allow"):
            # Such a model does not ignore the note, so it leaves out the fields that are None.
            for name in [
                name for name in names if getattr(model, name) is fields[name].default is None
            ]:
                document.pop(fields[name].serialization_alias or name, None)
        elif names:
            document[NOTE] = names
        has_unset |= bool(names)
    return has_unset


def apply_notes(loaded: Any, dumped: Any) -> None:
    """Marks the fields as unset that the JSON of their model names."""
    for model, document in models_in(loaded, dumped):
        model.model_fields_set.difference_update(document.get(NOTE, ()))


def without_notes(dumped: Any) -> Any:
    """Returns a copy of JSON values without the notes."""
    if isinstance(dumped, dict):
        return {key: without_notes(item) for key, item in dumped.items() if key != NOTE}
    return list(map(without_notes, dumped)) if isinstance(dumped, list) else dumped


def models_in(value: Any, dumped: Any) -> Iterator[tuple[Any, dict[str, Any]]]:
    """Yields the models among the objects of a value."""
    return (it for it in objects_in(value, dumped) if is_model(it[0]))


def objects_in(value: Any, dumped: Any) -> Iterator[tuple[Any, dict[str, Any]]]:
    """Yields the parts of a value that have a JSON object, inner ones first, each with it."""
    if getattr(value, "__pydantic_root_model__", False):
        yield from objects_in(value.root, dumped)
        return
    for item, part in parts_of(value, dumped):
        if isinstance(part, (dict, list)):
            yield from objects_in(item, part)
    if isinstance(dumped, dict):
        yield value, dumped


def parts_of(value: Any, dumped: Any) -> list[tuple[Any, Any]]:
    """Returns the items or fields of a value, each with its JSON."""
    if isinstance(dumped, list) and isinstance(value, (list, tuple, deque)):
        return list(zip(value, dumped, strict=False))
    if not isinstance(dumped, dict):
        return []
    if isinstance(value, dict):
        pairs = zip(value.items(), dumped.values(), strict=False)
        return [(item, dumped.get(key, part)) for (key, item), part in pairs]
    plain = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
    keys = dict.fromkeys(field.name for field in plain)
    keys |= {name: it.serialization_alias for name, it in fields_of(value).items()}
    return [(getattr(value, name, None), dumped.get(key or name)) for name, key in keys.items()]
