"""Settings of a shop that confirms its orders in the background. They are for development only."""

from pathlib import Path

DEBUG = True
SECRET_KEY = "only-for-this-example"
ROOT_URLCONF = "shop.views"
INSTALLED_APPS = ["shop"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": Path(__file__).parent / "db.sqlite3",
    }
}

TASKS = {"default": {"BACKEND": "ferry_queue.django.FerryBackend", "QUEUES": ["orders"]}}
