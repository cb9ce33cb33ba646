"""Draws requests from the OpenAPI document, so that no route or field stays outside the laws."""

from dataclasses import dataclass
from urllib.parse import urlencode

from values import FREQUENCIES, Values

EXEMPT_ROUTES = {
    "POST /v1/cluster/nodes": "changes no task; the simulator replaces nodes",
    "DELETE /v1/cluster/nodes/{id}": "changes no task; the simulator replaces nodes",
    "POST /v1/cluster/transfer-leader": "needs a second node; the simulator uses it",
    "POST /v1/cluster/set-time": "the history itself uses it to let time pass",
    "GET /v1/cluster/backup": "the law of reloads uses it",
    "GET /v1/cluster/liveness": "changes no task; the suite failover loses nodes",
    "POST /v1/logout": "changes no task; the suite browser ends sessions",
    "GET /v1/events": "a stream without payloads; the model test compares the events",
    "GET /v1/workers/{worker}/assignments": "a stream; the model test assigns tasks",
}
# By the end of their paths.
EXEMPT_FIELDS = {
    "?page_token": "only continues a list",
    "change.page_token": "only continues a change of more tasks than a history has",
    "?min_index": "only delays a read",
    "?index": "only delays a read",
    "{schedule}.task.run_at": "not allowed in a schedule",
    "{schedule}.task.delay_ms": "not allowed in a schedule",
    "{schedule}.task.depends_on": "not allowed in a schedule",
    "declared.queue": "only for the types of a queue",
    "redrive.filter.state": "not allowed in a redrive",
    "redrive.filter.queue": "the path names the queue",
    "move.filter.queue": "the path names the queue",
    "workflows.tasks.unique.max_delay_ms": "a workflow replaces no task",
    "children.tasks.unique.max_delay_ms": "a child replaces no task",
    "children.tasks.depends_on": "not allowed for a child",
    "{task}/signals.unique": "the path names the task",
    ".sealed": "a history has only plain values; tests/workers has the laws of sealing",
    ".values_kept_ms": "only refuses a declaration",
}
COMBINABLE = ["queues/{queue}/tasks", "leases/settle"]
COMBINABLE += [f"leases/{{lease}}/{action}" for action in ("ack", "nack", "extend", "release")]


@dataclass
class Request:
    route: str
    path: str
    body: object = None
    caller: str | None = None
    key: str | None = None

    @property
    def method(self):
        return self.route.split()[0]


def is_exempt(path):
    return path.endswith(tuple(EXEMPT_FIELDS))


class Generator:
    def __init__(self, history):
        self.random, self.values = history.random, Values(history)
        self.document = history.subject.send("GET", "/openapi.json").body
        self.operations = {
            f"{method.upper()} {path}": operation
            for path, methods in self.document["paths"].items()
            for method, operation in methods.items()
        }
        self.routes = [route for route in self.operations if route not in EXEMPT_ROUTES]
        # Many faults need some options often and others never, so each history has its own taste.
        self.taste = {}

    def resolve(self, schema):
        if "$ref" not in schema:
            return schema
        *_, kind, name = schema["$ref"].split("/")
        return self.document["components"][kind][name]

    def parameters(self, route, place):
        found = map(self.resolve, self.operations[route].get("parameters", []))
        return {it["name"]: it["schema"] for it in found if it["in"] == place}

    def body_schema(self, route):
        content = self.operations[route].get("requestBody", {}).get("content", {})
        return next((it["schema"] for it in content.values()), None)

    def request(self, route):
        parts = {name: self.value({}, f"/{name}") for name in self.parameters(route, "path")}
        query = {
            name: str(self.value(schema, f"{route}?{name}")).lower()
            for name, schema in self.parameters(route, "query").items()
            if self.wants(f"?{name}", name)
        }
        if "new_delay_ms" in query:
            query.setdefault("old_delay_ms", self.value({}, "?old_delay_ms"))
        if query.keys() & {"after", "unique_for_ms"} and route.startswith("POST"):
            query.setdefault("age_ms", self.value({}, "?age_ms"))
        path = route.split()[1].format(**parts) + "?" * bool(query) + urlencode(query)
        request = Request(route, path)
        if route == "POST /v1/writes":
            prefix = self.values.serial("k") + self.random.choice("#-")
            count = self.random.choice([1, 2, 3, 12])
            request.body = {"writes": [self.write(f"{prefix}{n}") for n in range(count)]}
        elif schema := self.body_schema(route):
            request.body = self.value(schema, route)
        if "Idempotency-Key" in self.parameters(route, "header") and self.random.random() < 0.8:
            request.key = self.values.serial("k")
        return request

    def write(self, key):
        write = self.request("POST /v1/" + self.random.choice(COMBINABLE))
        return {
            "path": write.path.partition("?")[0],
            "body": write.body,
            "idempotency_key": key,
            "traceparent": self.value({}, ".traceparent"),
        }

    def wants(self, path, name):
        if name not in self.taste:
            self.taste[name] = self.random.choice(FREQUENCIES.get(name, [0, 0.05, 0.2]))
        return not is_exempt(path) and self.random.random() < self.taste[name]

    def value(self, schema, path):
        if draw := self.values.find(path):
            return draw()
        schema = self.resolve(schema)
        if variants := variants_of(schema):
            return self.value(self.random.choice(variants), path)
        if "properties" in schema:
            fields = {
                name: self.value(field, f"{path}.{name}")
                for name, field in schema["properties"].items()
                if name in schema.get("required", []) or self.wants(f"{path}.{name}", name)
            }
            return self.values.complete(fields, schema["properties"], path)
        if "items" in schema:
            return [self.value(schema["items"], path) for _ in range(self.random.randint(1, 3))]
        if "enum" in schema or "const" in schema:
            return self.random.choice(schema.get("enum") or [schema["const"]])
        assert "boolean" in schema.get("type", ""), f"add {path} to values.py, or exempt it"
        return self.random.random() < 0.8

    def fields(self, route):
        """Returns the paths of all fields and query parameters of a route."""

        def walk(schema, path):
            schema = self.resolve(schema) if isinstance(schema, dict) else {}
            for inner in variants_of(schema) + ([schema["items"]] if "items" in schema else []):
                yield from walk(inner, path)
            for name, field in schema.get("properties", {}).items():
                yield f"{path}.{name}"
                yield from walk(field, f"{path}.{name}")

        query = (f"{route}?{name}" for name in self.parameters(route, "query"))
        return {*query, *walk(self.body_schema(route), route)}


def variants_of(schema):
    return [it for it in schema.get("anyOf", schema.get("oneOf", [])) if it.get("type") != "null"]
