"""The orders of the shop."""

from django.db import models


class Order(models.Model):
    """An order, which a worker confirms."""

    quantity = models.IntegerField()
    is_confirmed = models.BooleanField(default=False)
