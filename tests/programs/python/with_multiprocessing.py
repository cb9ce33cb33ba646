"""Enqueues in a process, and then in its children."""

import multiprocessing

from tasks import enqueue

if __name__ == "__main__":
    enqueue()
    with multiprocessing.Pool(2, maxtasksperchild=2) as pool:
        pool.starmap(enqueue, [()] * 8)
