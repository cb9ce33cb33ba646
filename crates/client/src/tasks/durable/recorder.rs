//! The requests of durable steps. Each is repeated with one idempotency key until the worker drops
//! it, at the end of the lease.

use std::fmt::Display;
use std::time::Duration;

use ferry_api::{ChildrenRequest, Code, ExtendRequest, NewRecord, RecordList, RecordsQuery};
use ferry_types::limits::TASKS_PER_REQUEST_MAX;
use ferry_types::{IdempotencyKey, LeaseId, TaskId};
use futures::future::try_join_all;
use tokio::time::Instant;

use super::matching::Start;
use super::pass::Pass;
use super::rest::Clock;
use super::step::Pause;
use crate::tasks::TaskError;
use crate::{Cause, Client, Error, Response};

const RETRY_PAUSE: Duration = Duration::from_millis(500);
const FULL: [Code; 4] = [Code::QueueFull, Code::QuotaExceeded, Code::DiskFull, Code::MemoryFull];

/// The numbers are the tickets of steps.
pub(super) enum Request {
    /// If a sleep or a timeout is due, it has the time that has passed.
    Read(Option<Duration>),
    /// Reads once a wait can end, or the cluster wants the job released.
    Stay(RecordsQuery),
    Append(Vec<(Option<u64>, NewRecord)>),
    Start(Vec<(u64, Start)>),
}

pub(super) enum Reply {
    Read(RecordList, Clock),
    Appended(Vec<(Option<u64>, NewRecord)>),
    /// A call without a pause has found no room. A read follows if children were revived.
    Started(Vec<(u64, Option<Pause>)>, Option<Box<Self>>),
}

impl Pass {
    pub(super) async fn send(&self, request: Request) -> Result<Reply, TaskError> {
        match request {
            Request::Read(passed) => self.read(passed, RecordsQuery::default()).await,
            Request::Stay(query) => self.read(None, query).await,
            Request::Append(records) => {
                self.append(records.iter().map(|it| it.1.clone()).collect()).await?;
                Ok(Reply::Appended(records))
            }
            Request::Start(calls) => {
                let revives = calls.iter().any(|it| matches!(it.1, Start::Revive(_)));
                let calls =
                    try_join_all(calls.into_iter().map(|it| self.start(it.0, it.1))).await?;
                let read = self.read(None, RecordsQuery::default());
                let read = if revives { Some(read.await?.into()) } else { None };
                Ok(Reply::Started(calls, read))
            }
        }
    }

    /// Returns false if the cluster has no room.
    pub(super) async fn start_children(
        &self,
        children: ChildrenRequest,
        trace: Option<String>,
    ) -> Result<bool, TaskError> {
        if let Some(captured) = &self.app.records {
            return captured.adopt(self.task.id, children).map(|()| true);
        }
        if self.task.live().add_to(None, false).is_some() {
            self.append(Vec::new()).await?;
        }
        let request = |client: &Client, lease| {
            trace.iter().fold(client.start_children(lease, &children), crate::Request::traceparent)
        };
        match self.repeat(request, &FULL).await {
            Err(Error::Refused(problem)) if FULL.contains(&problem.code) => Ok(false),
            other => other.map(|_| true).map_err(rejected),
        }
    }

    async fn read(
        &self,
        passed: Option<Duration>,
        mut query: RecordsQuery,
    ) -> Result<Reply, TaskError> {
        let (started_at, mut list) = (Instant::now(), RecordList::default());
        if let Some(captured) = &self.app.records {
            captured.skip(passed.unwrap_or_default());
            list = captured.list(self.task.id);
        } else if self.task.records == 0 && self.scheduler().clock.is_none() {
            list.now = self.task.started_at.unwrap_or_default();
        } else {
            if passed.is_some() {
                // Only a write advances the time that comes with the records.
                self.append(Vec::new()).await?;
            }
            query.after = Some(self.scheduler().history.next).filter(|it| *it > 0);
            let read = |client: &Client, lease| {
                client.select_records(lease, &query).linearizable().with_all_values()
            };
            list = self.repeat(read, &[]).await.map_err(rejected)?;
        }
        let clock = Clock {
            time: list.now,
            read_at: Instant::now(),
            read_duration: started_at.elapsed(),
            is_exact: passed.is_some(),
            is_captured: self.app.records.is_some(),
        };
        Ok(Reply::Read(list, clock))
    }

    async fn append(&self, records: Vec<NewRecord>) -> Result<(), TaskError> {
        if let Some(captured) = &self.app.records {
            return records.into_iter().try_for_each(|it| captured.append(self.task.id, it));
        }
        // A replay would not repeat the chunks that precede a record.
        let report = self.task.live().add_to(None, false);
        let body = ExtendRequest { records, report, ..ExtendRequest::default() };
        let extended = self.repeat(|client, lease| client.extend(lease, &body), &[]).await;
        self.task.note_extension(&extended.map_err(rejected)?);
        self.task.live().confirm(body.report.as_ref());
        Ok(())
    }

    async fn start(&self, ticket: u64, start: Start) -> Result<(u64, Option<Pause>), TaskError> {
        let pause = match start {
            Start::Revive(children) => self.revive(&children).await?.then(Pause::default),
            Start::Enqueue(id, members, pause) => {
                self.enqueue(&id, &members).await?.then_some(pause)
            }
        };
        Ok((ticket, pause))
    }

    /// Returns false if the cluster has no room.
    async fn revive(&self, children: &[TaskId]) -> Result<bool, TaskError> {
        if let Some(captured) = &self.app.records {
            for child in children {
                captured.revive(*child);
            }
            return Ok(true);
        }
        for tasks in children.chunks(TASKS_PER_REQUEST_MAX) {
            match self.repeat(|client, lease| client.retry_children(lease, tasks), &FULL).await {
                Err(Error::Refused(problem)) if FULL.contains(&problem.code) => return Ok(false),
                other => _ = other.map_err(rejected)?,
            }
        }
        Ok(true)
    }

    /// Gives up at a lasting rejection, and at one with a code that the caller has `expected`.
    async fn repeat<T: Response>(
        &self,
        request: impl Fn(&Client, LeaseId) -> crate::Request<T>,
        expected: &[Code],
    ) -> Result<T, Error> {
        let lease = self.task.lease.as_ref().expect("a running task has a lease").id;
        let mut used_key = None::<IdempotencyKey>;
        loop {
            let request = used_key
                .iter()
                .cloned()
                .fold(request(&self.app.client, lease), crate::Request::key);
            match request.send().await {
                Err(
                    Error::Refused(problem)
                    | Error::NotWritten { cause: Cause::Problem { problem, .. } },
                ) if expected.contains(&problem.code) => return Err(Error::Refused(problem)),
                Err(Error::Refused(problem))
                    if matches!(problem.code, Code::DiskFull | Code::MemoryFull) => {}
                Err(Error::Unknown { key, .. }) => used_key = key,
                Err(Error::NotWritten { .. } | Error::Unanswered { .. }) => {}
                ended => return ended,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

fn rejected(error: Error) -> TaskError {
    let Error::Refused(problem) = &error else { return TaskError::new(error) };
    if problem.status == 400
        || matches!(problem.code, Code::PreconditionFailed | Code::BodyTooLarge)
    {
        unrecordable(error)
    } else if problem.code == Code::Forbidden {
        // Another worker may have the permission, or this one may get it.
        TaskError::decline(error)
    } else {
        TaskError::new(error)
    }
}

pub(super) fn unrecordable(reason: impl Display) -> TaskError {
    TaskError::non_retryable(format!("a step cannot be recorded: {reason}"))
}
