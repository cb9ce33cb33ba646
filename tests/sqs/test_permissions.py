"""A key reaches only its queues, and a refusal names the permission that it lacks."""

import json

import pytest

from conftest import FIFO, NUMBERS, credentials, kill, new_queue, redrive, refused

PERMISSIONS = ("produce", "consume", "manage", "read")


def options(permissions):
    return [f"--{name}={queue.name}" for name, queues in permissions.items() for queue in queues]


def lacks(permission):
    return refused("AccessDenied", f"lacks the permission {permission}", 403)


@pytest.fixture
def create(owner):
    return lambda **attributes: new_queue(owner, **attributes)


@pytest.fixture
def client(secure):
    """Makes a client whose key has each permission for a list of queues."""
    return lambda **permissions: secure.client(
        **credentials(secure, f"key-{next(NUMBERS)}", *options(permissions))
    )


@pytest.fixture
def shared(create):
    """A dead-letter queue with a message of each of its two sources."""
    letters = create()
    own, foreign = (create(RedrivePolicy=redrive(letters, 1)) for _ in range(2))
    kill(foreign, "foreign")
    kill(own, "own")
    return letters, own, foreign


def test_the_list_has_every_queue_for_which_the_key_has_a_permission(create, client):
    permissions = {name: [create()] for name in PERMISSIONS}
    hidden, sqs = create(), client(**permissions)
    urls = sorted(
        sqs.get_queue_url(QueueName=it.name)["QueueUrl"] for (it,) in permissions.values()
    )
    assert sqs.list_queues()["QueueUrls"] == urls
    pages = sqs.get_paginator("list_queues").paginate(PaginationConfig={"PageSize": 3})
    assert [page["QueueUrls"] for page in pages] == [urls[:3], urls[3:]]
    assert "QueueUrls" not in sqs.list_queues(QueueNamePrefix=hidden.name)


def test_the_list_of_sources_has_only_the_queues_of_the_key(shared, client):
    letters, own, _ = shared
    listed = letters.through(client(consume=[letters, own])).list_dead_letter_source_queues()
    assert [url.split("/")[-1] for url in listed["queueUrls"]] == [own.name]


def test_a_stranger_to_a_fifo_queue_learns_which_permission_it_lacks(fifo, queue, client):
    stranger = fifo.through(client(read=[queue]))
    with lacks("produce"):
        stranger.send(MessageGroupId="a")
    with lacks("produce"):
        stranger.send_all("ab", MessageGroupId="a")
    with lacks("consume"):
        stranger.receive()


def test_changes_of_a_queue_name_the_permission_to_manage(create, client):
    fifo = create(**FIFO)
    user = fifo.through(client(produce=[fifo], consume=[fifo], read=[fifo]))
    for call in (
        lambda: user.set(MessageRetentionPeriod="60"),
        lambda: user.set(DelaySeconds="1"),
        lambda: user.tag_queue(Tags={"a": "b"}),
        lambda: user.add_permission(Label="a", AWSAccountIds=["1"], Actions=["*"]),
        user.purge_queue,
        user.delete_queue,
    ):
        with lacks("manage"):
            call()


def test_the_permission_to_manage_is_enough_for_new_times(create, client):
    fifo = create(**FIFO, DelaySeconds="900")
    fifo.send(MessageGroupId="a")
    fifo.through(client(manage=[fifo])).set(DelaySeconds="0", MessageRetentionPeriod="600")
    assert fifo.bodies() == ["body"]


def test_a_producer_cannot_make_a_queue_its_dead_letter_queue(create, client):
    own, letters = create(), create()
    policy = redrive(letters, 1)
    with lacks("consume"):
        own.through(client(manage=[own], produce=[letters])).set(RedrivePolicy=policy)
    own.through(client(manage=[own, letters], produce=[letters])).set(RedrivePolicy=policy)


def test_a_key_for_only_the_dead_letter_queue_moves_nothing_back(shared, client):
    letters, _, _ = shared
    with refused("AccessDenied", "produce", 403):
        letters.through(client(**{name: [letters] for name in PERMISSIONS})).move()
    assert letters.counts() == (2, 0, 0)


def test_a_move_to_a_named_queue_needs_no_permission_for_the_sources(shared, queue, client):
    letters, _, foreign = shared
    limited = letters.through(client(manage=[letters], produce=[queue], read=[foreign]))
    with lacks("produce"):
        limited.move(DestinationArn=foreign.arn)
    letters.through(client(manage=[letters], produce=[queue])).move(DestinationArn=queue.arn)
    assert queue.bodies() == ["foreign", "own"]


@pytest.mark.parametrize("permission", ["produce", "manage"])
def test_a_move_skips_the_messages_of_other_queues(shared, client, permission):
    letters, own, foreign = shared
    permissions = {"manage": [letters], "read": [own, foreign], "consume": [foreign]}
    permissions.setdefault(permission, []).append(own)
    limited = letters.through(client(**permissions))
    limited.move()
    assert (own.drain(), foreign.bodies()) == (["own"], [])
    assert limited.last_move() == ("FAILED", "AccessDenied", 1, 2)
    with refused("AccessDenied", "produce", 403):
        limited.move()
    assert letters.bodies() == ["foreign"]


def test_a_native_move_skips_the_tasks_of_other_queues(shared, secure):
    letters, own, foreign = shared
    permissions = options({"manage": [letters], "produce": [own]})
    secret = secure.ferry("api-keys", "create", "mover", *permissions).strip()
    headers = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json"}
    url = f"{secure.node('follower')['http']}/v1/queues/{letters.name}/move"
    status, _, text = secure.http("POST", url, b"{}", headers)
    moved = json.loads(text)
    assert moved.pop("skipped")["forbidden"] == 1
    assert (status, moved) == (200, {"moved": 1, "stopped": "forbidden"})
    status, _, text = secure.http("POST", url, b"{}", headers)
    assert (status, "produce" in text) == (403, True)
    assert (own.bodies(), foreign.bodies(), letters.bodies()) == (["own"], [], ["foreign"])
