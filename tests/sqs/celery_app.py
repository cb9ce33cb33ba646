"""The application of the test with Celery, with the two settings of the manual."""

import os
from pathlib import Path

from celery import Celery

app = Celery(broker=os.environ["BROKER_URL"], broker_transport_options={"region": "us-east-1"})


@app.task(acks_late=True)
def note(number):
    with Path(os.environ["NOTES"]).open("a") as notes:
        notes.write(f"{number}\n")
