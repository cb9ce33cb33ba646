"""The configuration of the app."""

from django.apps import AppConfig


class OutboxConfig(AppConfig):  # type: ignore[misc]
    """Has a label that no app of a project is likely to have."""

    name = "ferry_queue.django.outbox"
    label = "ferry_outbox"
