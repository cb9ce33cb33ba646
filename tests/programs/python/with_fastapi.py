"""A site that enqueues on the event loop of its server."""

from fastapi import FastAPI
from tasks import SECRET, aenqueue, app

api = FastAPI()
api.post("/enqueue")(aenqueue)
api.add_route("/jobs", app.asgi(secret=SECRET))
