"""A worker needs no name server for a node that it has reached before."""

import subprocess

import pytest

from cluster import Cluster
from conftest import HERE, only_pull


@only_pull
@pytest.mark.parametrize("trouble", ["fail", "hang"])
def test_a_worker_connects_again_without_its_name_server(queue, trouble, tmp_path):
    source, library = HERE.parent / "cluster/tests/networks/resolver.c", tmp_path / "resolver.so"
    subprocess.check_call(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"])
    answer = tmp_path / "answer"
    answer.write_text("127.0.0.1")
    with Cluster(1) as queue.cluster:
        server = f"http://localhost:{queue.cluster.port}"
        first = queue.enqueue("echo", 1)
        queue.start_worker(FERRY_SERVER=server, LD_PRELOAD=library, RESOLVER_FILE=answer)
        queue.until(first, "succeeded")
        answer.write_text(trouble)
        queue.cluster.start(queue.cluster.kill_leader())
        assert queue.until(queue.enqueue("echo", 2), "succeeded")["result"] == 2
