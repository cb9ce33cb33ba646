"""A site that enqueues in each way in turn."""

import itertools

from flask import Flask
from tasks import CALLS, SECRET, app

application = Flask(__name__)
calls = itertools.cycle(["enqueue", "aenqueue", "put"])
jobs = app.wsgi(secret=SECRET)
application.add_url_rule("/enqueue", "enqueue", lambda: CALLS[next(calls)](), methods=["POST"])
application.add_url_rule("/jobs", "jobs", lambda: jobs, methods=["POST"])
