"""A plugin of pytest that corrects two faults in the tests of the releases."""

import runpy
import sys
from pathlib import Path


def pytest_collection_finish():
    """The first tests take a port for busy until a minute after its last connection.

    Side by side, they would use up all their ports.
    """
    # The module of the release hides the current one.
    current = runpy.run_path(str(Path(__file__).with_name("cluster.py")))
    sys.modules["cluster"].is_free = current["is_free"]


def pytest_runtest_setup(item):
    """The program of one test hangs if its signal arrives just before `signal.pause()`."""
    if item.name == "test_exit_in_a_signal_handler_releases_the_item":
        short_waits = "import time\n    while True: time.sleep(0.05)"
        item.module.CONSUMER = item.module.CONSUMER.replace("signal.pause()", short_waits)
