"""The handler for ASGI servers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping
from functools import cached_property
from typing import Any

from ferry_queue.push.endpoint import Endpoint
from ferry_queue.push.messages import BODY_BYTES_MAX, Refusal, Response
from ferry_queue.push.receiver import PushedLease, Receiver

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]


class AsgiHandler(Endpoint):
    """An ASGI application for any path. Coroutines run on the event loop of the server."""

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Handles a request, or the start and the end of the server."""
        if scope["type"] == "lifespan":
            await self._live(receive, send)
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        elif (body := await read(receive)) is not None:
            headers = dict(scope["headers"])
            try:
                task = self._verifier.task_of(
                    scope["method"],
                    lambda it: headers.get(it.encode(), b"").decode("latin-1"),
                    body,
                )
                if not self._is_open:
                    await asyncio.to_thread(self._open)
            except Refusal as refusal:
                await respond(send, refusal.response)
            else:
                await self._run(task, receive, send)

    async def _run(self, task: dict[str, Any], receive: Receive, send: Send) -> None:
        receiver = await self._receiver()
        lease = receiver.start(task)
        watch = asyncio.create_task(abandon_at_disconnect(receive, lease))
        try:
            await lease.has_ended.wait()
        finally:
            # Also if a stopping server cancels the request: its own 500 would use an attempt.
            lease.abandon()
            if watch.cancel() or watch.cancelled():
                await respond(send, lease.response)
        await receiver.wait_for_listeners()

    @cached_property
    def _receivers(self) -> dict[asyncio.AbstractEventLoop, Receiver]:
        return {}

    async def _receiver(self) -> Receiver:
        loop = asyncio.get_running_loop()
        if loop not in self._receivers:
            self._receivers[loop] = Receiver(self._app, self._context, None)
            # Test clients and some adapters have a loop for each request.
            for other in list(self._receivers):
                if other.is_closed() and (ended := self._receivers.pop(other, None)):
                    await ended.aclose()
        return self._receivers[loop]

    async def _live(self, receive: Receive, send: Send) -> None:
        for phase, action in (("startup", self._open), ("shutdown", self._close)):
            await receive()
            try:
                await asyncio.to_thread(action)
            except Exception as error:
                await send({"type": f"lifespan.{phase}.failed", "message": str(error)})
                return
            await send({"type": f"lifespan.{phase}.complete"})


async def read(receive: Receive) -> bytes | None:
    """Returns a body, or enough of it to exceed the limit; None if the connection is closed."""
    body = bytearray()
    while (message := await receive())["type"] == "http.request":
        body += message.get("body", b"")
        if not message.get("more_body") or len(body) > BODY_BYTES_MAX:
            return bytes(body)
    return None


async def abandon_at_disconnect(receive: Receive, lease: PushedLease) -> None:
    """Returns only after the connection has been closed."""
    if (await receive())["type"] != "http.disconnect":
        # A middleware that repeats the body would do so without end.
        await asyncio.Event().wait()
    lease.abandon()


async def respond(send: Send, response: Response) -> None:
    """Sends a response."""
    headers = [(name.encode(), value.encode()) for name, value in response.headers]
    await send({"type": "http.response.start", "status": response.status, "headers": headers})
    await send({"type": "http.response.body", "body": response.body})
