"""The tests of one process share a cluster and a PostgreSQL server."""

import contextlib
import subprocess

import pytest

from cluster import Cluster, binary
from databases import Database
from postgres import Postgres
from processes import Process
from queues import Queue
from targets import SECRET, Target


@pytest.fixture(scope="session")
def cluster():
    with Cluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def forgetful():
    with Cluster(1, idempotency_retention_ms="1000") as cluster:
        yield cluster


@pytest.fixture(scope="session")
def postgres():
    with Postgres(fsync="off") as server:
        yield server


@pytest.fixture
def database(postgres):
    with Database(postgres) as database:
        yield database


@pytest.fixture
def queue(cluster):
    return Queue(cluster)


@pytest.fixture
def target():
    with Target() as target:
        yield target


@pytest.fixture
def spawn():
    """Starts processes that end with the test."""
    with contextlib.ExitStack() as stack:
        yield lambda *command, **variables: stack.enter_context(Process(*command, **variables))


@pytest.fixture
def cli(spawn, cluster):
    def start(*arguments, cluster=cluster, **variables):
        variables.setdefault("FERRY_SERVER", ",".join(cluster.servers))
        return spawn(binary(), *arguments, **variables)

    return start


@pytest.fixture
def secret_file(tmp_path):
    path = tmp_path / "push.key"
    path.write_text(SECRET + "\n")
    return path


@pytest.fixture
def push(cli, queue, target, secret_file):
    def start(*options, queue=queue, url=target.url, **variables):
        arguments = [queue.name, *options, "--url", url, "--secret-file", secret_file]
        return cli("push", *arguments, cluster=queue.cluster, **variables)

    return start


@pytest.fixture
def relay(cli, database):
    def start(*options, url=database.url, **variables):
        return cli("relay", *options, FERRY_DATABASE_URL=url, **variables)

    return start


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    """A folder in which `authority` has signed `server` and `client`, and `other` nothing."""
    folder = tmp_path_factory.mktemp("certificates")
    signed = "-CA authority.crt -CAkey authority.key -addext basicConstraints=CA:FALSE"
    signed += " -addext subjectAltName=IP:127.0.0.1"
    for name, options in {"authority": "", "other": "", "server": signed, "client": signed}.items():
        command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        command += f" -subj /CN={name} -keyout {name}.key -out {name}.crt {options}"
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    return folder
