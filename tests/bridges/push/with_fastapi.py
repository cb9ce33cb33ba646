"""The `Application` of `targets.py` in FastAPI."""

import json
import os
from pathlib import Path

import uvicorn
from fastapi import FastAPI, Request
from standardwebhooks import Webhook

app = FastAPI()
webhook = Webhook(os.environ["SECRET"])


@app.post("/", status_code=204)
async def deliver(request: Request):
    task = webhook.verify(await request.body(), dict(request.headers))
    log.write(json.dumps(task["payload"]) + "\n")


with Path(os.environ["LOG"]).open("a", buffering=1) as log:
    uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), log_level="error")
