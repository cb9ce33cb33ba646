"""Enqueues, leases and completes a task with the client that openapi-python-client generates."""

import sys

from ferry_client import Client
from ferry_client.api.leases import ack, dequeue_from_queue
from ferry_client.api.queues import put_queue
from ferry_client.api.tasks import enqueue
from ferry_client.models import (
    AckRequest,
    DequeueResponse,
    NewTask,
    QueueDocument,
    QueueSettings,
    Settled,
    TaskDocument,
)

client = Client(base_url=sys.argv[1])

queue = put_queue.sync("python", client=client, body=QueueSettings())
assert isinstance(queue, QueueDocument), queue

task = enqueue.sync("python", client=client, body=NewTask(payload={"order": 7}))
assert isinstance(task, TaskDocument), task

leased = dequeue_from_queue.sync("python", client=client)
assert isinstance(leased, DequeueResponse), leased
assert leased.tasks[0].payload == {"order": 7}

settled = ack.sync(leased.tasks[0].lease.id, client=client, body=AckRequest(result="done"))
assert isinstance(settled, Settled), settled
assert (settled.task, settled.state) == (task.id, "succeeded")
