"""Producers and workers that use a cluster without pause, and count what goes wrong."""

import http.client
import itertools
import json
import os
import ssl
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from sandbox import FERRY, PATIENCE, wait_for

# The default of 5 seconds would make the tests depend on the speed of the machine.
TIMEOUT = os.environ.get("FERRY_LOAD_TIMEOUT", "60s")
PLAIN = "plain"


class Load:
    """Runs `ferry enqueue` and `ferry work` for each list of servers, on a queue of its name.

    A further producer sends plain HTTP requests to the first list, and repeats none of them.
    """

    def __init__(self, routes: Mapping[str, str], env: Mapping[str, str], folder: Path) -> None:
        self.confirmed: dict[str, list[str]] = {name: [] for name in [*routes, PLAIN]}
        self.failures: dict[str, list[str]] = {name: [] for name in [*routes, PLAIN]}
        self._durations: dict[str, list[float]] = {name: [] for name in [*routes, PLAIN]}
        self._env = env
        self._runs = folder / "runs"
        self._runs.write_text("")
        self._log = folder / "workers.log"
        self._stopped = threading.Event()
        self._routes = routes
        self._connection: http.client.HTTPSConnection | None = None
        self._workers = []
        for index, name in enumerate(routes):
            # One worker is registered and gets a stream, and the others poll.
            options = ["--concurrency=4"] if index else ["--slots=4", "--session=60s", PLAIN]
            record = ["sh", "-c", f'read -r payload; echo "$payload" >> {self._runs}']
            command = [*self._ferry(name), "work", "--quiet", name, *options, "--", *record]
            with self._log.open("a") as log:
                self._workers.append(subprocess.Popen(command, env=env, stderr=log))
        sends = dict.fromkeys(routes, self._enqueue) | {PLAIN: self._post}
        self._threads = [threading.Thread(target=self._produce, args=it) for it in sends.items()]
        for thread in self._threads:
            thread.start()

    def wait_for_progress(self) -> None:
        """Waits until each producer has enqueued further tasks, and one of them has run."""
        goals = {name: len(tasks) + 3 for name, tasks in self.confirmed.items()}
        wait_for("enqueues", lambda: all(len(self.confirmed[it]) > goals[it] for it in goals))
        tasks = {self.confirmed[name][goal] for name, goal in goals.items()}
        wait_for("tasks to run", lambda: tasks <= set(self._runs.read_text().split()))

    def verify(self) -> None:
        """Stops the producers. Checks that `ferry` has never failed, and that every task runs."""
        self.wait_for_progress()
        self._stop_producers()
        confirmed = set(itertools.chain(*self.confirmed.values()))
        wait_for("all tasks to run", lambda: confirmed <= set(self._runs.read_text().split()))
        for worker in self._workers:
            assert worker.poll() is None, self._log.read_text()
            worker.terminate()
        assert not any(worker.wait(PATIENCE) for worker in self._workers), self._log.read_text()
        repeated = [task for task, n in Counter(self._runs.read_text().split()).items() if n > 1]
        for name, failures in self.failures.items():
            calls = sorted(self._durations[name])
            times = f"median {calls[len(calls) // 2]:.3f} s, slowest {calls[-1]:.3f} s"
            print(f"{name}: {len(calls)} calls, {times}, failed: {dict(Counter(failures))}")
        print(f"{len(confirmed)} tasks, 0 lost, {len(repeated)} ran twice\n{self._log.read_text()}")
        assert not any(self.failures[name] for name in self._routes), self.failures

    def close(self) -> None:
        """Ends the producers and workers."""
        self._stop_producers()
        for worker in self._workers:
            worker.kill()
            worker.wait()

    def _stop_producers(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()

    def _ferry(self, route: str) -> list[str]:
        return [FERRY, "--server", self._routes[route], "--request-timeout", TIMEOUT]

    def _produce(self, name: str, send: Callable[[str, str], str | None]) -> None:
        for number in itertools.count():
            if self._stopped.wait(0.02):
                return
            start = time.monotonic()
            failure = send(name, f"{name}-{number}")
            self._durations[name].append(time.monotonic() - start)
            if failure:
                self.failures[name].append(failure)
            else:
                self.confirmed[name].append(f"{name}-{number}")

    def _enqueue(self, queue: str, payload: str) -> str | None:
        command = [*self._ferry(queue), "enqueue", queue, payload]
        done = subprocess.run(command, env=self._env, capture_output=True, text=True, check=False)
        return f"exit code {done.returncode}: {done.stderr}" if done.returncode else None

    def _post(self, queue: str, payload: str) -> str | None:
        if not self._connection:
            server = urlsplit(next(iter(self._routes.values()))).netloc
            context = ssl.create_default_context(cafile=self._env["FERRY_AUTHORITY"])
            self._connection = http.client.HTTPSConnection(server, timeout=10, context=context)
        key = Path(self._env["FERRY_API_KEY_FILE"]).read_text().strip()
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        try:
            body = json.dumps({"payload": payload})
            self._connection.request("POST", f"/v1/queues/{queue}/tasks", body, headers)
            response = self._connection.getresponse()
            document = json.load(response)
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            return type(error).__name__
        return document["code"] if response.status >= 300 else None
