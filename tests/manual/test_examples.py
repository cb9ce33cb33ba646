"""Runs the examples of the tutorial, the guides and the README, each page on a new cluster.

`transcript.py` describes how to write an example.
"""

import contextlib
import http.client
import http.server
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cluster import Cluster
from postgres import Postgres, reserve_port
from transcript import Block, Example, Shell, read_blocks

ROOT = Path(__file__).resolve().parents[2]
GUIDES = [
    "docs/tutorial.md",
    *sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("docs/guides/*.md")),
]
# The Rust blocks are doctests of `ferry-client`, and the suite `typescript` runs `ts` blocks.
LANGUAGES_WITHOUT_COMMANDS = {"text", "json", "toml", "rust", "rust,no_run", "ts"}


def blocks_of(page):
    return read_blocks((ROOT / page).read_text())


def transcripts_of(page):
    return [block for block in blocks_of(page) if block.language == "console"]


def unchecked_lines(blocks):
    """Returns the first lines of the blocks that nothing runs, and that give no reason."""
    commands = "".join(block.text for block in blocks if block.language == "console")

    def is_checked(block):
        if block.language == "console" or block.is_exempt:
            return True
        if block.file_name:
            return block.file_name in commands
        has_prompt = re.search(r"(?m)^\$ ", block.text)
        return block.language in LANGUAGES_WITHOUT_COMMANDS and not has_prompt

    return [block.line for block in blocks if not is_checked(block)]


@pytest.fixture(scope="module")
def stop_in_background():
    """Lets the next test begin while the cluster of the last one shuts down."""
    with ThreadPoolExecutor() as pool:
        stops = []
        yield lambda cluster: stops.append(pool.submit(cluster.__exit__, None, None, None))
        for stop in stops:
            stop.result()


@pytest.fixture
def shell(tmp_path, stop_in_background):
    cluster = Cluster()
    try:
        with contextlib.closing(Shell(cluster, tmp_path)) as shell:
            yield shell
    finally:
        stop_in_background(cluster)


@pytest.fixture
def other_ports(page):
    """Maps the ports of the other servers on a page to real ones."""
    if page == "docs/guides/outbox.md":
        with Postgres() as database:
            yield {5432: database.port}
    elif page == "docs/guides/push.md":
        reservation, port = reserve_port()
        with reservation:
            yield {8000: port}
    else:
        yield {}


@pytest.mark.parametrize("page", [page for page in [*GUIDES, "README.md"] if transcripts_of(page)])
def test_the_commands_print_what_the_page_shows(page, shell, other_ports):
    shell.other_ports = other_ports
    shell.write_files(blocks_of(page))
    for block in transcripts_of(page):
        shell.check(block, page)


def test_the_tutorial_works_directly_after_the_readme(shell):
    for page in ["README.md", "docs/tutorial.md"]:
        shell.write_files(blocks_of(page))
        for block in transcripts_of(page):
            shell.check(block, page)


# `test_recovery.py` runs the last page.
@pytest.mark.parametrize("page", [*GUIDES, "docs/operate/recovery.md"])
def test_every_block_is_run_or_says_why_not(page):
    text = (ROOT / page).read_text()
    blocks = read_blocks(text)
    assert len(re.findall(r"(?m)^[ >]*(?:```|~~~)", text)) == 2 * len(blocks)
    assert unchecked_lines(blocks) == []


def test_the_python_files_pass_ruff(tmp_path):
    for page in GUIDES:
        blocks = blocks_of(page)
        for name in {block.file_name for block in blocks if block.file_name}:
            parts = [block.text for block in blocks if block.file_name == name]
            (folder := tmp_path / Path(page).stem).mkdir(exist_ok=True)
            (folder / name).write_text("\n\n".join(parts))
    assert (tmp_path / "workers/worker.py").exists()
    options = ["--no-cache", "--config", ROOT / ".ruff.toml", tmp_path]
    for command in (["check", "--extend-select", "ANN"], ["format", "--diff"]):
        subprocess.run([sys.executable, "-m", "ruff", *command, *options], check=True)


@pytest.mark.parametrize(
    ("block", "is_checked"),
    [
        ("```sh\nferry queues\n```", False),
        ("```\nferry queues\n```", False),
        ("```text\n$ ferry queues\n```", False),
        ("1. Run:\n   ```bash\n   ferry queues\n   ```", False),
        ("```python\n# unused.py\n```", False),
        ("```python\n# used.py\n```\n```console\n$ python3 used.py\n```", True),
        ("<!-- Not run by the tests of this page, because it never ends. -->\n```sh\n```", True),
        ("```sh\n# Not run by the tests of this page, because it never ends.\nyes\n```", False),
    ],
)
def test_a_block_that_nothing_runs_is_found(block, is_checked):
    assert (unchecked_lines(read_blocks(block)) == []) == is_checked


@pytest.mark.parametrize(
    ("expected", "actual", "matches"),
    [
        (["a  b"], "a b\n", True),
        (["a ... d"], "a b c d", True),
        (["a", "...", "d"], "a\nb\nc\nd\n", True),
        (["a ... d"], "a b\nc d\n", False),
        (["t1"], "t12\n", False),
        (["t1"], "t1\nwarning\n", False),
        (["a.c"], "abc\n", False),
        ([], "error\n", False),
    ],
)
def test_outputs_are_compared(expected, actual, matches):
    assert Example("true", expected, 1).matches(actual) == matches


def test_a_wrong_example_fails(shell):
    with pytest.raises(AssertionError, match="wrong output"):
        shell.check(Block("console", "$ ferry enqueue mail hello\nt2\n", 1), "test")
    with pytest.raises(AssertionError, match="wrong exit code"):
        shell.check(Block("console", "$ ferry enqueue mail --no-such-flag\n...\n", 1), "test")


WORKER_FAULTS = r"""$ result() { curl -s localhost:$PORT/v1/tasks/$1/result -H 'Prefer: wait=30'; }
$ until_leased() { until ferry tasks show $1 | grep -q '"leased"'; do sleep 0.1; done; }
$ until_logged() { until grep -q "$1" worker.log; do sleep 0.1; done; }
$ python3 worker.py 2> worker.log &
$ ferry enqueue jobs --type sleep --lease 9s '{}' --max-attempts 1
t1
$ result t1 | jq -c '[.state, .last_error]'
["dead","KeyError('seconds')"]
$ ferry enqueue jobs --type sleep --lease 9s '{"seconds": 600}'
t2
$ until_leased t2
$ ferry tasks cancel t2 > /dev/null
$ until_logged 't2: cancelled'
$ ferry enqueue jobs --type sleep --lease 9s '{"seconds": 600}'
t3
$ until_leased t3
$ ferry release "$(ferry tasks show t3 | jq -r .lease.id)" --delay 1h
t3: scheduled (attempt 0)
$ until_logged 't3: lease_lost'
$ ferry cluster transfer 1 > /dev/null
$ ferry enqueue jobs --type sleep --lease 9s '{"seconds": 1}'
t4
$ until ferry tasks show t4 | grep -q started_at; do sleep 0.1; done
$ ferry dev kill 1
killed node 1 (process ...)
$ result t4 | jq -c '[.state, .attempt]'
["succeeded",1]
$ ferry enqueue jobs --type sleep --lease 9s '{"seconds": 0}'
t5
$ result t5 | jq -c '[.state, .attempt]'
["succeeded",1]
$ kill -TERM $!; wait $!
"""


def test_the_worker_survives_errors_cancellation_a_lost_lease_and_a_killed_leader(shell):
    shell.write_files(blocks_of("docs/guides/workers.md"))
    shell.run(f"PORT={shell.cluster.port + 1}")
    shell.check(Block("console", WORKER_FAULTS, 1), "WORKER_FAULTS")


LARGE_RESULT = r"""$ sed -i 's/"slept": /"large": "x" * 1_100_000, &/' worker.py
$ ferry enqueue jobs --type sleep --lease 9s '{"seconds": 0}' --max-attempts 1
t1
$ python3 worker.py 2> worker.log &
$ curl -s localhost:7101/v1/tasks/t1/result -H 'Prefer: wait=20' | jq -c '[.state, .last_error]'
["dead","`result` must have at most ..."]
$ kill -TERM $!; wait $!
"""


def test_the_worker_fails_an_attempt_whose_result_is_rejected(shell):
    shell.write_files(blocks_of("docs/guides/workers.md"))
    shell.check(Block("console", LARGE_RESULT, 1), "LARGE_RESULT")


class LossyProxy(http.server.BaseHTTPRequestHandler):
    """Passes each write to a node, but loses the first two responses for each idempotency key."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        node = http.client.HTTPConnection("127.0.0.1", self.server.node_port)
        node.request(self.command, self.path, body, dict(self.headers))
        response = node.getresponse()
        status = response.status
        document = response.read()
        node.close()
        key = self.headers["Idempotency-Key"]
        self.server.keys += [key] * bool(key)
        tries = self.server.keys.count(key)
        if tries == 1:
            return
        if tries == 2:
            status = 504
            document = b'{"code": "outcome_unknown"}'
        self.send_response(status)
        self.end_headers()
        self.wfile.write(document)

    do_PUT = do_DELETE = do_POST


LOST_RESPONSES = r"""$ yes '{"seconds": 0}' | head -2 | ferry enqueue jobs --type sleep -
enqueued 2 tasks in jobs
$ SLOTS=1 FERRY_SERVER=$PROXY python3 worker.py 2> worker.log &
$ until grep -qs 't2: succeeded' worker.log; do sleep 0.1; done
$ ferry tasks --json | jq -c '[.id, .state, .attempt]'
["t1","succeeded",1]
["t2","succeeded",1]
$ grep ^t worker.log
t1: succeeded
t2: succeeded
"""


def test_the_worker_repeats_requests_whose_responses_are_lost(shell):
    shell.write_files(blocks_of("docs/guides/workers.md"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), LossyProxy) as proxy:
        proxy.node_port = shell.cluster.port
        proxy.keys = []
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            shell.run(f"PROXY=http://127.0.0.1:{proxy.server_port}")
            shell.check(Block("console", LOST_RESPONSES, 1), "LOST_RESPONSES")
        finally:
            proxy.shutdown()
    assert proxy.keys[:3] == [proxy.keys[0]] * 3
