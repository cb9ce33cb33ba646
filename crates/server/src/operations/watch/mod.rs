//! Streams the changes of one task as server-sent events.
//!
//! A stream keeps only its position. When the task changes, it reads what is new from the state, so a
//! reader that stalls delays nobody.

mod output;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use ferry_api::{StepDocument, TaskDocument, WatchEvent};
use ferry_core::row::{ArchivedRow, Output, RecordSpan};
use ferry_core::{Machine, StateName, TaskView};
use ferry_replica::{Replica, TaskWaiter};
use ferry_store::StoreError;
use ferry_types::{TaskId, WorkflowId};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::stall::{blocking_workflow, note_stall, until_stalled};
use crate::access::{Grants, Standing};
use crate::request::ApiRequest;
use crate::response::{ApiError, Source};
use crate::state::Services;
use crate::translate;

/// Interval at which a silent stream checks its API key.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of records that are read at once.
const RECORDS_MAX: u32 = 256;
/// Number of the latest records in which a stream looks for the end of an open step.
const RECENT_RECORDS: u32 = 32;
const DISK_TIMEOUT: Duration = Duration::from_secs(60);

/// The id of an event.
#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    /// The number of the last chunk.
    pub(crate) chunk: u64,
    /// The number of the next record.
    record: u32,
}

impl FromStr for Position {
    type Err = std::num::ParseIntError;

    fn from_str(id: &str) -> Result<Self, Self::Err> {
        let (chunk, record) = id.split_once('.').unwrap_or((id, "0"));
        Ok(Self { chunk: chunk.parse()?, record: record.parse()? })
    }
}

/// The part of a task that a caller may watch.
pub(crate) struct Watched {
    pub(crate) task: TaskView,
    has_payload: bool,
    span: RecordSpan,
    /// Leases from this token on were taken in a queue that the caller may not read.
    hidden_from: u64,
    stalled_by: Option<TaskId>,
}

impl Watched {
    /// Returns a task, or a dead letter as it was when it died.
    ///
    /// # Errors
    /// The caller may not read the task, but has another permission for its queue.
    pub(crate) fn find(
        machine: &Machine,
        grants: &Grants<'_>,
        id: TaskId,
    ) -> Result<Option<Self>, ApiError> {
        if let Some(death) = grants.only_death(machine, id) {
            let hidden_from = death.task.moved.as_ref().map_or(0, |moved| moved.first_token);
            let (task, has_payload) = (death.task, death.has_payload);
            let span = RecordSpan::default();
            return Ok(Some(Self { task, has_payload, span, hidden_from, stalled_by: None }));
        }
        let find = |id| {
            let mut task = machine.death(id).map(|it| it.task).or_else(|| machine.task(id))?;
            Some(Self {
                stalled_by: note_stall(machine, grants, &mut task),
                task,
                has_payload: true,
                span: machine.record_span(id)?,
                hidden_from: u64::MAX,
            })
        };
        Ok(grants.visible_task(machine, id)?.and_then(find))
    }
}

/// The events that a stream has sent.
#[derive(Clone, Copy, Default)]
struct Sent {
    position: Position,
    /// The block of the next row of output, once that is known.
    block: Option<u64>,
    step_reports: u64,
    /// The digest of the last task.
    task: Option<u64>,
    /// True if the last read has left nothing.
    is_complete: bool,
    /// Set while the task is blocked.
    workflow: Option<WorkflowId>,
    has_ended: bool,
}

/// Writes events, each with the position after it.
struct Events {
    text: Vec<u8>,
    sent: Sent,
}

pub(crate) struct Watch {
    services: Services,
    standing: Standing,
    id: TaskId,
    waiter: TaskWaiter,
    sent: Sent,
}

impl Watch {
    pub(crate) fn new(
        services: Services,
        request: &ApiRequest,
        id: TaskId,
        waiter: TaskWaiter,
        after: Position,
    ) -> Self {
        let sent = Sent { position: after, ..Sent::default() };
        Self { services, standing: Standing::of(request), id, waiter, sent }
    }

    async fn events(&self) -> Option<Events> {
        let (replica, id) = (self.services.replica.clone(), self.id);
        let _memory = self.services.memory.reserve_stream_read().await;
        let find = |rows: Option<Vec<ArchivedRow>>| {
            self.standing.view(&self.services, |index, machine, grants| {
                let archived = rows.map(|rows| machine.recall(machine.excerpt(None), rows));
                let watched =
                    Watched::find(archived.as_ref().unwrap_or(machine), grants, id).ok()?;
                Some((index, watched, machine.may_be_archived(id)))
            })?
        };
        let (index, mut watched, may_be_archived) = find(None)?;
        if may_be_archived {
            replica.applied(index, DISK_TIMEOUT).await.ok()?;
            let reader = replica.clone();
            let rows = spawn_blocking(move || reader.archived(&[id.get()], |_| {})).await;
            watched = find(Some(rows.ok()?.ok()?))?.1;
        }
        let mut events = Events { text: Vec::new(), sent: self.sent };
        let Some(watched) = watched else {
            events.add(|event| (event.removed, event.end) = (true, true));
            return Some(events);
        };
        replica.applied(index, DISK_TIMEOUT).await.ok()?;
        // The rows of a task that was removed meanwhile must not pass for its end without a result.
        let read = move || {
            events.read(&replica, watched)?;
            Ok::<_, StoreError>((events.sent.has_ended && !replica.has_task(id)?, events))
        };
        // If the disk fails, the node stops anyway.
        let (is_gone, events) = spawn_blocking(read).await.ok()?.ok()?;
        if is_gone {
            return Some(Events {
                text: Vec::new(),
                sent: Sent { is_complete: false, ..self.sent },
            });
        }
        Some(events)
    }
}

/// Unless the last event says that the task has ended, the client goes on at another node.
impl Source for Watch {
    async fn changed(&mut self) -> Option<()> {
        while self.sent.is_complete && !self.sent.has_ended {
            tokio::select! {
                () = self.waiter.woken() => break,
                () = until_stalled(&self.services.replica, self.sent.workflow) => break,
                () = sleep(CHECK_INTERVAL) => self.standing.holds(&self.services).then_some(())?,
            }
        }
        (!self.sent.has_ended).then_some(())
    }

    async fn read(&mut self) -> Option<Bytes> {
        // Boxed, so that a stream that waits needs no memory for it.
        let events = Box::pin(self.events()).await?;
        self.sent = events.sent;
        Some(events.text.into())
    }

    fn keep_alive(&self) -> Bytes {
        Bytes::from_static(b": alive\n\n")
    }
}

impl Events {
    fn add(&mut self, fill: impl FnOnce(&mut WatchEvent)) {
        let mut event = WatchEvent::default();
        fill(&mut event);
        self.sent.has_ended = event.end;
        let Position { chunk, record } = self.sent.position;
        write!(self.text, "id: {chunk}.{record}\ndata: ").expect("a vector accepts all bytes");
        let start = self.text.len();
        serde_json::to_writer(&mut self.text, &event).expect("API types can be written as JSON");
        // The JSON of users can have line breaks between its tokens.
        self.text[start..]
            .iter_mut()
            .filter(|it| matches!(it, b'\n' | b'\r'))
            .for_each(|it| *it = b' ');
        self.text.extend(b"\n\n");
    }

    /// Adds a bounded part of what is new. The end of the task comes last.
    fn read(&mut self, replica: &Replica, watched: Watched) -> Result<(), StoreError> {
        let has_all_steps = self.read_steps(replica, &watched)?;
        let has_all_output = self.read_output(replica, &watched)?;
        self.sent.is_complete = has_all_steps && has_all_output;
        self.sent.workflow = blocking_workflow(&watched.task);
        let is_last = watched.task.state.is_finished() || watched.stalled_by.is_some();
        if is_last && !self.sent.is_complete {
            return Ok(());
        }
        let task =
            document(replica, watched.task, watched.has_payload && self.sent.task.is_none())?;
        let task = TaskDocument { stalled_by: watched.stalled_by, ..task };
        let digest = Some(digest(&task));
        if std::mem::replace(&mut self.sent.task, digest) != digest || is_last {
            self.add(|event| (event.task, event.end) = (Some(Box::new(task)), is_last));
        }
        Ok(())
    }

    /// Returns false if more records follow.
    fn read_steps(&mut self, replica: &Replica, watched: &Watched) -> Result<bool, StoreError> {
        let Watched { task, span, .. } = watched;
        // A task that starts over has dropped the records at an older position.
        let done =
            Some(self.sent.position.record.wrapping_sub(span.first)).filter(|it| *it <= span.count);
        let start = done.unwrap_or(0).max(span.inherited);
        let end = span.count.min(start + RECORDS_MAX);
        let reports = task.output.map_or(0, |output| output.step_reports);
        let has_open = end == span.count && reports != self.sent.step_reports;
        let first = if has_open { start.min(end.saturating_sub(RECENT_RECORDS)) } else { start };
        let part = RecordSpan { first: span.number(first), count: end - first, inherited: 0 };
        let records = if first < end { replica.records(task.id, part)? } else { None };
        let document = |record| translate::record_document(record, replica.time_offset());
        let records: Vec<_> = records.into_iter().flatten().map(document).collect();
        for (position, record) in (first..).zip(&records).filter(|(at, _)| *at >= start) {
            self.sent.position.record = span.number(position + 1);
            if let Some(step) = StepDocument::of_record(record) {
                self.add(|event| event.step = Some(step));
            }
        }
        self.sent.position.record = span.number(end);
        if has_open {
            self.sent.step_reports = reports;
            let rows = replica.output(task.id, &[Output::STEPS_SLOT])?;
            for row in rows.into_iter().filter(|row| row.token < watched.hidden_from) {
                for step in translate::open_steps(row, task, &records, replica.time_offset()) {
                    self.add(|event| event.step = Some(step));
                }
            }
        }
        Ok(end == span.count)
    }
}

fn document(
    replica: &Replica,
    mut view: TaskView,
    with_payload: bool,
) -> Result<TaskDocument, StoreError> {
    let (id, offset) = (view.id, replica.time_offset());
    replica.read_errors(view.spilled_errors())?;
    let payload = if with_payload { replica.payloads(&[id])?.pop().flatten() } else { None };
    let result = if view.state == StateName::Succeeded { replica.result(id)? } else { None };
    let report = replica.report(id, view.reports.last_slot())?;
    let report = report.map(|row| translate::report_document(row, offset));
    Ok(TaskDocument { report, ..translate::task_document(view, payload, result, offset) })
}

/// Covers the fields whose changes are worth an event. Extensions of the lease are not.
fn digest(task: &TaskDocument) -> u64 {
    let mut hasher = DefaultHasher::new();
    let report = task.report.as_ref().map(|it| (it.progress.as_ref().map(|it| it.get()), &it.log));
    let times = [Some(task.enqueued_at), task.run_at, task.started_at]
        .map(|at| at.map(|at| at.as_millis()));
    (task.state as u8, task.attempt, task.queue.as_str(), task.priority, times).hash(&mut hasher);
    (report, &task.last_error, task.children, task.unfinished_children).hash(&mut hasher);
    hasher.finish()
}
