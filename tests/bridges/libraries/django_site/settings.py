"""Has settings that could stand in the way of `push_view`."""

import os
from urllib.parse import urlsplit

url = urlsplit(os.environ["SITE_DATABASE"])

SECRET_KEY = "test"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "django_site.urls"
INSTALLED_APPS = ["django_site", "ferry_queue.django.outbox"]
MIDDLEWARE = ["django.middleware.csrf.CsrfViewMiddleware"]
DATA_UPLOAD_MAX_MEMORY_SIZE = 10
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": url.path[1:],
        "USER": url.username,
        "HOST": url.hostname,
        "PORT": url.port,
        "ATOMIC_REQUESTS": True,
    },
    "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
TASKS = {
    "default": {"BACKEND": "ferry_queue.django.FerryBackend", "QUEUES": [url.path[1:]]},
    "dummy": {"BACKEND": "django_tasks.backends.dummy.DummyBackend", "QUEUES": []},
}
