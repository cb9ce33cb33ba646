"""A site that also uses its database, which Django refuses in the thread of an event loop."""

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django_tasks import task
from tasks import SECRET, app, confirm, enqueue

import ferry_queue.django

settings.configure(
    DEBUG=True,
    SECRET_KEY="test",
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django_tasks"],
    TASKS={"default": {"BACKEND": "ferry_queue.django.FerryBackend", "QUEUES": []}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
application, asgi = get_wsgi_application(), get_asgi_application()


@task(queue_name=f"{app.queue}.items")
def welcome(user: int) -> None:
    pass


def view(_request: HttpRequest) -> HttpResponse:
    with connection.cursor() as cursor:
        cursor.execute("select 1")
    welcome.enqueue(7)
    confirm("item")
    return HttpResponse(enqueue())


urlpatterns = [
    path("enqueue", view),
    path("jobs", ferry_queue.django.push_view(app, secret=SECRET)),
]
