"""Error messages for the names that users of Celery try first."""

from __future__ import annotations

OPTIONS = {
    "countdown": "use delay",
    "eta": "use run_at",
    "expires": "use ttl",
    "bind": "annotate the first parameter with Context",
    "max_retries": "use retry=Retry(attempts=...), which also counts the first attempt",
    "autoretry_for": "use retry_on in @app.task",
    "acks_late": "acks are always late",
    "rate_limit": "use app.declare_queue(name, rate=...)",
}
ATTRIBUTES = {
    "delay": "use enqueue(...)",
    "delay_on_commit": "use enqueue_on_commit(...)",
    "apply_async": "use options(...).enqueue(...)",
    "s": "use step(...)",
    "si": "use step(...).after(...)",
    "get": "use result(timeout=...)",
    "state": "use status().state",
    "ready": "use status().finished",
    "revoke": "use cancel()",
}


def no_attribute(owner: object, name: str) -> AttributeError:
    """Returns the error for an attribute that a task or a job lacks."""
    hint = f"; {ATTRIBUTES[name]}" if name in ATTRIBUTES else ""
    return AttributeError(f"{type(owner).__name__!r} object has no attribute {name!r}{hint}")
