"""A plugin of pytest for the tests of the releases.

The first ones take a port for busy until a minute after its last connection. Side by side, their
tests would use up all their ports.
"""

import runpy
import sys
from pathlib import Path


def pytest_collection_finish():
    # The module of the release hides the current one.
    current = runpy.run_path(str(Path(__file__).with_name("cluster.py")))
    sys.modules["cluster"].is_free = current["is_free"]
