"""Places and lists orders."""

from functools import partial

from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.http import require_GET, require_POST

from shop.models import Order
from shop.tasks import confirm

QUANTITY_MAX = 10


class OutOfStock(Exception):
    """The order is too large."""


@require_POST
def place_order(request: HttpRequest, quantity: int) -> JsonResponse:
    """Stores an order, and enqueues its confirmation if the transaction commits."""
    try:
        with transaction.atomic():
            order = Order.objects.create(quantity=quantity)
            # A direct enqueue could reach a worker before the order is visible, or without it.
            transaction.on_commit(partial(confirm.enqueue, order.id))
            if quantity > QUANTITY_MAX:
                raise OutOfStock
    except OutOfStock:
        return JsonResponse({"error": "out of stock"}, status=409)
    return JsonResponse({"id": order.id}, status=201)


@require_GET
def list_orders(request: HttpRequest) -> JsonResponse:
    """Returns all orders."""
    return JsonResponse({"orders": list(Order.objects.values())})


urlpatterns = [path("order/<int:quantity>", place_order), path("orders", list_orders)]
