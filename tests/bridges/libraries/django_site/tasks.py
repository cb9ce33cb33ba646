"""Tasks that use the database. Their queue has its name."""

from asgiref.sync import sync_to_async
from django.db import connection
from django_tasks import task

QUEUE = connection.settings_dict["NAME"]


@task(queue_name=QUEUE)
def double(number):
    with connection.cursor() as cursor:
        cursor.execute("SELECT 2 * %s", [number])
        return cursor.fetchone()[0]


@task(queue_name=QUEUE)
async def adouble(number):
    return await sync_to_async(double.func)(number)
