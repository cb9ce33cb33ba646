"""A new delay applies to the delayed messages of a FIFO queue, and keeps their order."""

import concurrent.futures
import threading

import pytest

from conftest import FIFO, wait_for


def test_removing_the_delay_keeps_the_order(create):
    fifo = create(**FIFO, DelaySeconds="900")
    fifo.send_all("AB", MessageGroupId="a")
    fifo.set(DelaySeconds="0")
    fifo.send("C", MessageGroupId="a")
    assert fifo.drain() == ["A", "B", "C"]


@pytest.mark.parametrize("old", ["300", "900"], ids=["longer", "shorter"])
def test_a_new_delay_counts_from_the_send(clocked, old):
    fifo = clocked.create(**FIFO, DelaySeconds=old)
    fifo.send("A", MessageGroupId="a")
    clocked.pass_time(200)
    fifo.set(DelaySeconds="600")
    fifo.send("B", MessageGroupId="a")
    clocked.pass_time(300)
    assert fifo.counts() == (0, 0, 2)
    for body in "AB":
        clocked.pass_time(200)
        assert fifo.drain() == [body]


def test_a_new_delay_hides_no_visible_message(fifo):
    fifo.send("A", MessageGroupId="a")
    fifo.set(DelaySeconds="900")
    fifo.send("B", MessageGroupId="a")
    assert (fifo.drain(), fifo.counts()) == (["A"], (0, 0, 1))


def test_a_message_does_not_expire_during_a_longer_delay(clocked):
    fifo = clocked.create(**FIFO, DelaySeconds="100", MessageRetentionPeriod="300")
    fifo.send(MessageGroupId="a")
    fifo.set(DelaySeconds="900")
    clocked.pass_time(1_000)
    assert fifo.bodies() == ["body"]


@pytest.mark.parametrize("new", ["0", "900"])
def test_a_standard_message_keeps_its_delay(clocked, new):
    queue = clocked.create(DelaySeconds="300")
    queue.send()
    queue.set(DelaySeconds=new)
    clocked.pass_time(200)
    assert queue.counts() == (0, 0, 1)
    clocked.pass_time(200)
    assert queue.bodies() == ["body"]


def test_the_order_holds_while_producers_send_through_other_nodes(fifo, cluster):
    nodes = [fifo.through(cluster.client(url)) for url in cluster.urls]
    sent, received = {group: [] for group in "abc"}, []
    stop = threading.Event()

    def produce(group):
        while not stop.is_set():
            number = len(sent[group])
            nodes[number % 3].send(f"{group}{number}", MessageGroupId=group)
            sent[group].append(f"{group}{number}")

    def consume():
        while not stop.is_set():
            received.extend(fifo.drain())

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        running = [pool.submit(consume), *(pool.submit(produce, group) for group in sent)]
        try:
            for node, delay in zip(nodes * 2, ["900", "0"] * 3, strict=True):
                node.set(DelaySeconds=delay)
                goal = len(sent["a"]) + 3
                wait_for("more sends", lambda goal=goal: len(sent["a"]) >= goal)
        finally:
            stop.set()
            for future in running:
                future.result()
    received += fifo.drain()
    assert {group: [it for it in received if it[0] == group] for group in sent} == sent
