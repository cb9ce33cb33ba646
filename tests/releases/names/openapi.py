"""Names of the HTTP API, from its OpenAPI document.

    http GET /v1/tasks/{task} 200 application/json -> TaskDocument    a reference to a schema
    schema TaskDocument.attempt!: integer                             a required field and its type
    schema TaskState = ready                                          a value of an enum

The list names each schema once, which keeps it short. A comparison follows the references from
the routes, so a schema may be renamed or split if requests and responses stay the same. A schema
that no route refers to, such as the data of an event, must keep its name.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

Json = dict[str, Any]

METHODS = ("get", "head", "post", "put", "patch", "delete")
STREAMS = ("application/x-ndjson", "text/event-stream")
LINE = re.compile(r"(?P<place>.*?)(?P<required>!)?(?:(?P<relation>:| =| ->) (?P<value>.*))?")
SCHEMA = re.compile(r"schema (\w+)(.*)")
REQUEST = re.compile(r"http \S+ \S+ (body|query|header|path)\b")
REQUIRED = " is required"


def names(document: Json) -> set[str]:
    """Returns the lines of all routes and schemas."""
    lines: set[str] = set()
    for path, item in document["paths"].items():
        for method in item.keys() & METHODS:
            route = f"http {method.upper()} {path}"
            parameters = item.get("parameters", []) + item[method].get("parameters", [])
            lines.add(route)
            lines.update(request_names(document, route, parameters, item[method]))
            lines.update(response_names(document, route, item[method]))
    for name, schema in document["components"]["schemas"].items():
        lines.update(schema_names(f"schema {name}", schema))
    return lines


def broken(released: set[str], current: set[str]) -> dict[str, str]:
    """Returns released lines that are no longer true, and current lines that demand a new field.

    The value of each line is an example of a place in a request or response that it affects.
    """
    defined = {match[1] for line in released if (match := SCHEMA.fullmatch(line))}
    referenced = {line.partition(" -> ")[2] for line in released}
    roots = {f"unreferenced {name} -> {name}" for name in defined - referenced}
    before, after = expand(released | roots), expand(current | roots)
    lines: dict[str, str] = {}
    for fact, line in before.items():
        may_be_dropped = fact.endswith(REQUIRED) and REQUEST.match(fact)
        if fact not in after and not may_be_dropped:
            lines.setdefault(line, fact)
    for fact in sorted(after.keys() - before.keys()):
        if fact.endswith(REQUIRED) and REQUEST.match(fact) and parent(fact) in before:
            lines.setdefault(f"{after[fact]} (newly required)", fact)
    return lines


def request_names(
    document: Json, route: str, parameters: list[Json], operation: Json
) -> Iterator[str]:
    """Yields the lines of the parameters and the body of a request."""
    for reference in parameters:
        parameter = resolve(document, reference)
        if parameter["in"] != "path":
            name = parameter["name"].lower() if parameter["in"] == "header" else parameter["name"]
            place = f"{route} {parameter['in']} {name}"
            yield from schema_names(place, parameter.get("schema"), parameter.get("required"))
    body = resolve(document, operation.get("requestBody", {}))
    if body:
        yield f"{route} body" + ("!" if body.get("required") else "")
    yield from content_names(f"{route} body", body)


def response_names(document: Json, route: str, operation: Json) -> Iterator[str]:
    """Yields the lines of responses. Errors share one place, because their codes identify them."""
    for status, reference in operation.get("responses", {}).items():
        response = resolve(document, reference)
        place = f"{route} {status if status.startswith('2') else 'error'}"
        if not response.get("content"):
            yield place
        yield from content_names(place, response)
        for header in response.get("headers", {}):
            yield f"{route} response-header {header.lower()}"


def content_names(place: str, message: Json) -> Iterator[str]:
    """Yields the lines of a body for each media type. A stream is described by its items."""
    for media_type, content in message.get("content", {}).items():
        for keyword in content.keys() & {"schema", "itemSchema"} or {"schema"}:
            schema = content.get(keyword, {})
            # The type `string` says nothing about the items, and a better description may follow.
            is_opaque = media_type in STREAMS and schema.get("type") == "string"
            yield from schema_names(f"{place} {media_type}", None if is_opaque else schema)


def schema_names(place: str, schema: Json | bool | None, required: bool | None = None) -> set[str]:
    """Returns the lines of a value and of the fields within it."""
    head = place + ("!" if required else "")
    if not isinstance(schema, dict):
        return {head}
    lines = set()
    if "$ref" in schema:
        lines.add(f"{head} -> {schema['$ref'].rpartition('/')[2]}")
    values = schema.get("enum", [schema["const"]] if "const" in schema else [])
    lines.update(f"{head} = {value}" for value in values if value is not None)
    types = schema.get("type", [])
    if not values:
        types = [types] if isinstance(types, str) else types
        lines.update(f"{head}: {name}" for name in types if name != "null")
    for name, field in schema.get("properties", {}).items():
        lines |= schema_names(f"{place}.{name}", field, name in schema.get("required", []))
    for keyword, suffix in (("items", "[]"), ("additionalProperties", ".*")):
        if isinstance(schema.get(keyword), dict):
            lines |= schema_names(place + suffix, schema[keyword])
    for part in schema.get("allOf", []):
        lines |= schema_names(place, part, required)
    variants = schema.get("oneOf", []) + schema.get("anyOf", [])
    for variant in variants:
        # The only field of a variant selects it. A request may choose another variant.
        is_selector = len(variants) > 1 and len(variant.get("properties", {})) == 1
        if variant.get("type") != "null":
            variant = {**variant, "required": []} if is_selector else variant
            lines |= schema_names(place, variant, required)
    return lines or {head}


def resolve(document: Json, item: Json) -> Json:
    """Returns the component to which an item refers, or else the item."""
    if "$ref" not in item:
        return item
    section, name = item["$ref"].split("/")[-2:]
    component: Json = document["components"][section][name]
    return component


def expand(lines: Iterable[str]) -> dict[str, str]:
    """Returns facts about routes that contain no references, each with the line that states it."""
    schemas: dict[str, list[tuple[str, str]]] = defaultdict(list)
    routes = []
    for line in sorted(lines):
        if match := SCHEMA.fullmatch(line):
            schemas[match[1]].append((match[2], line))
        elif line.startswith(("http ", "unreferenced ")):
            routes.append(line)
    facts: dict[str, str] = {}

    def add(text: str, line: str, visited: frozenset[str]) -> None:
        parts = LINE.fullmatch(text)
        assert parts, "every part of the pattern is optional"
        place, value = parts["place"], parts["value"]
        facts.setdefault(place, line)
        if parts["required"]:
            facts[place + REQUIRED] = line
        if parts["relation"] in (":", " ="):
            facts[f"{place}{parts['relation']} {value}"] = line
        elif parts["relation"] and value not in visited:
            for rest, inner in schemas[value]:
                add(place + rest, inner, visited | {value})

    for line in routes:
        # The names of path parameters are not sent.
        add(re.sub(r"\{\w+\}", "{}", line), line, frozenset())
    return facts


def parent(fact: str) -> str:
    """Returns the object or route that contains a required field or parameter."""
    words = fact.removesuffix(REQUIRED).split(" ")
    if words[3] == "body" and "." in words[-1]:
        return " ".join(words).rpartition(".")[0]
    return " ".join(words[:3])
