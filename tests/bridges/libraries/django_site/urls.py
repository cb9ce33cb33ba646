"""The only route."""

import os

from django.urls import path

from ferry_queue.django import push_view

urlpatterns = [path("jobs", push_view(secret=os.environ["PUSH_SECRET"]))]
