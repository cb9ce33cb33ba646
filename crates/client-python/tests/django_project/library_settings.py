"""A Django project for test_django.py. Each mode of the worker has a queue."""

import os

from ferry_queue import Retry

BACKEND = "ferry_queue.django.FerryBackend"
QUICKLY = Retry(attempts=3, delay=0.01)

INSTALLED_APPS = ["library"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["LIBRARY_DB"]}}
TASKS = {
    "default": {
        "BACKEND": BACKEND,
        "QUEUES": ["default", "threads", "asyncio", "processes", "patient"],
        "OPTIONS": {
            "include": ["included"],
            "tasks": {"library.tasks.flaky": {"retry": QUICKLY}},
            "queues": {"patient": {"retry": QUICKLY}},
        },
    },
    "other": {"BACKEND": BACKEND, "QUEUES": ["other"]},
}
