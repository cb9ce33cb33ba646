"""`python -m ferry_queue` is the command `ferry-worker`."""

import sys

from ferry_queue.command.main import main

if __name__ == "__main__":
    sys.exit(main())
