"""Workers import the module `tasks` of each installed app."""

import django

from shop.models import Order

if django.VERSION >= (6,):
    from django.tasks import task
else:
    from django_tasks import task


@task(queue_name="orders")
def confirm(order_id: int) -> None:
    """Confirms an order. Running it twice does no harm."""
    order = Order.objects.get(id=order_id)
    order.is_confirmed = True
    order.save(update_fields=["is_confirmed"])
