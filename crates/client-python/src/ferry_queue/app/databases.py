"""Gives each attempt working connections of Django's ORM, as Django does for a request."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Awaitable, Callable, Iterator
from typing import Any


def has_django() -> bool:
    """Returns True if the application has set up Django."""
    return "django.db" in sys.modules and bool(sys.modules["django.conf"].settings.configured)


def on_commit(call: Callable[[], object], using: str | None) -> None:
    """Calls a function after the current transaction, or at once if there is none."""
    if not has_django():
        raise RuntimeError("enqueue_on_commit needs Django, with its settings")
    from django.db import transaction

    transaction.on_commit(call, using)


@contextlib.contextmanager
def fresh_connections() -> Iterator[None]:
    """Closes the broken and the old connections of this thread, before and after its block."""
    from django import db

    db.reset_queries()
    db.close_old_connections()
    for kept in db.connections.all():
        # Otherwise a job would fail because of a connection that was lost before it began.
        if kept.connection is not None and not kept.is_usable():
            kept.close()
    try:
        yield
    finally:
        db.close_old_connections()


async def with_own_connections(pending: Awaitable[Any]) -> Any:
    """Awaits with a thread of its own for the ORM, whose connections end with it."""
    from asgiref.sync import ThreadSensitiveContext, sync_to_async
    from django import db

    async with ThreadSensitiveContext():
        try:
            return await pending
        finally:
            await sync_to_async(db.connections.close_all)()
