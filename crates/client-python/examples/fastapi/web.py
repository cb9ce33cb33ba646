"""An HTTP API that starts jobs and reports their results."""

from fastapi import FastAPI, HTTPException, Response
from pydantic import BaseModel
from tasks import Statistics, Text, analyze, app

from ferry_queue import JobNotFound

api = FastAPI()


class Analysis(BaseModel):
    """A job, as clients see it."""

    id: str
    state: str
    result: Statistics | None
    error: str | None


@api.post("/analyses", status_code=202)
async def start_analysis(text: Text, response: Response) -> dict[str, str]:
    """Answers once the cluster has stored the job."""
    job = await analyze.aenqueue(text)
    response.headers["Location"] = f"/analyses/{job.id}"
    return {"id": job.id}


@api.get("/analyses/{job_id}")
async def get_analysis(job_id: str) -> Analysis:
    """Returns the state of a job, and its result or error."""
    try:
        status = await app.job(job_id).astatus()
    except JobNotFound:
        status = None
    # Ids are easy to guess, and the cluster may also have jobs of other tasks.
    if status is None or status.name != analyze.name:
        raise HTTPException(404, "there is no such analysis")
    return Analysis(id=status.id, state=status.state, result=status.result, error=status.error)
