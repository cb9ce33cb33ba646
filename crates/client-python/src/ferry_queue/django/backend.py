"""The backend, which enqueues Django tasks and reads their results."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from asgiref.sync import sync_to_async
from django.core import checks
from django.core.exceptions import ImproperlyConfigured

from ferry_queue.app import Job
from ferry_queue.django import registry
from ferry_queue.django.configuration import Configuration
from ferry_queue.django.documents import task_result, time_of
from ferry_queue.django.framework import (
    BaseTaskBackend,
    Task,
    TaskResult,
    TaskResultDoesNotExist,
    TaskResultStatus,
    signals,
)
from ferry_queue.errors import JobNotFound, RequestRejected
from ferry_queue.transport.attempt import Request
from ferry_queue.transport.cluster import Operation

Document = dict[str, Any]

# By alias, each with the settings that it was built from. Django creates a backend for each thread
# and each ASGI request, and all of them share the connections of one `App`.
configurations: dict[str, tuple[Document, Configuration]] = {}


class FerryBackend(BaseTaskBackend):
    """Stores tasks and their results in a Ferry cluster. `BackendOptions` lists its `OPTIONS`."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._params = params

    @property
    def configuration(self) -> Configuration:
        """The `App` and its options. Raises ImproperlyConfigured if the settings are wrong."""
        params, configuration = configurations.get(self.alias, (None, None))
        if configuration is None or params is not self._params:
            configuration = Configuration(self.alias, self.queues, self.options)
            configurations[self.alias] = self._params, configuration
        return configuration

    def validate_task(self, task: Task[..., Any]) -> None:
        """Checks and registers a task. Django calls this method for each task that is declared."""
        super().validate_task(task)
        registry.register(task)

    def enqueue(self, task: Task[..., Any], args: Any, kwargs: Any) -> TaskResult[Any]:
        """Enqueues a call at once, even inside a database transaction."""
        self.validate_task(task)
        job = self.configuration.step(task, args, kwargs).enqueue()
        result = self._new_result(task, job, args, kwargs)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    async def aenqueue(self, task: Task[..., Any], args: Any, kwargs: Any) -> TaskResult[Any]:
        """See `enqueue`."""
        self.validate_task(task)
        job = await self.configuration.step(task, args, kwargs).aenqueue()
        result = self._new_result(task, job, args, kwargs)
        await signals.task_enqueued.asend(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult[Any]:
        """Returns a result, or raises TaskResultDoesNotExist, also after `result_retention`."""
        document, history = self.configuration.app._producer.run(self._read(result_id))
        if document.get("type") not in registry.tasks:
            registry.discover(self.configuration.include)
        return self._result(document, history)

    async def aget_result(self, result_id: str) -> TaskResult[Any]:
        """See `get_result`."""
        document, history = await self.configuration.app._producer.arun(self._read(result_id))
        if document.get("type") not in registry.tasks:
            await sync_to_async(registry.discover)(self.configuration.include)
        return self._result(document, history)

    def check(self, **kwargs: Any) -> Iterator[checks.CheckMessage]:
        """Yields the mistakes in the settings, without connecting to the cluster."""
        try:
            configuration = self.configuration
        except ImproperlyConfigured as error:
            yield checks.Error(str(error), id="ferry.E001")
            return
        try:
            registry.discover(configuration.include)
        except ImportError as error:
            yield checks.Error(f"workers cannot import the tasks: {error}", id="ferry.E002")
            return
        for name in sorted(configuration.task_options.keys() - registry.tasks.keys()):
            message = f"TASKS[{self.alias!r}] has options for {name}, which is not a known task"
            hint = "Name it as module.function, and add its module to OPTIONS['include']."
            yield checks.Warning(message, hint=hint, id="ferry.W001")

    def _new_result(
        self, task: Task[..., Any], job: Job[Any], args: Any, kwargs: Any
    ) -> TaskResult[Any]:
        return TaskResult(
            task=task,
            id=job.id,
            status=TaskResultStatus("READY"),
            enqueued_at=time_of(job._enqueued_at),
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=[],
        )

    def _read(self, result_id: str) -> Operation[tuple[Document, list[Document]]]:
        """Returns the document and the history of a job."""
        try:
            producer = self.configuration.app._producer
            document = yield from producer.fetch((yield from producer.document(str(result_id))))
            if not document["attempt"]:
                return document, []
            answer = yield Request.read("tasks", document["id"], "history")
        except RequestRejected as error:
            if isinstance(error, JobNotFound) or error.code == "task_not_found":
                raise TaskResultDoesNotExist(result_id) from None
            raise
        return document, answer.document["history"]

    def _result(self, document: Document, history: list[Document]) -> TaskResult[Any]:
        declared = registry.tasks.get(document.get("type", ""))
        if declared is None or (self.queues and document["queue"] not in self.queues):
            raise TaskResultDoesNotExist(f"{document['id']} is not a task of this backend")
        return task_result(declared, self.alias, document, history)
