//! The data of a backup or a stopped node, in the types of the API.

use std::path::Path;

use ferry_api::{
    InvalidField, NewWorkflow, QueueDocument, RecordDocument, StateCounts, TaskDocument,
    TaskFilter, TaskState, WorkflowStatus,
};
use ferry_core::row::{Durable, TimeOffset};
use ferry_core::{Direction, Machine, StateName, TaskView};
use ferry_replica::Bootstrap;
pub use ferry_replica::rejected_entry;
use ferry_store::OpenedState;
pub use ferry_store::offline::*;
use ferry_types::limits::{PAGE_DEFAULT, QUEUES_MAX};
use ferry_types::{TaskId, Timestamp, WorkflowId};

use crate::config::Config;
use crate::response::ApiError;
use crate::{request, translate};

impl Config {
    /// Describes this node as the first one of a restored cluster. A node that is configured to join
    /// a cluster becomes its only member.
    pub fn new_node(&self) -> NewNode {
        let members = match &self.bootstrap {
            Bootstrap::Members(members) => members.clone(),
            Bootstrap::Join => [(self.node, self.address.clone())].into(),
        };
        NewNode { cluster: self.cluster.clone(), node: self.node, members }
    }
}

/// Checks the payload of an exported task as a node would on import.
///
/// # Errors
/// The payload is nested too deeply, or has an unpaired surrogate.
pub fn check_payload(task: &TaskDocument) -> Result<(), InvalidField> {
    task.payload.as_deref().map_or(Ok(()), request::check_payload)
}

/// Returns true if checked records are within the limits of a task.
pub fn records_fit(records: &[RecordDocument]) -> bool {
    let stored =
        records.iter().map(|it| translate::imported_record(it.clone(), TimeOffset::default()));
    stored.fold(Durable::default(), |durable, record| durable.with(&record)).fits()
}

/// Parses a workflow as a node would.
///
/// # Errors
/// The text is not a workflow. The message names the field and the position.
pub fn parse_workflow(text: &str) -> Result<NewWorkflow, String> {
    request::parse_json(text.as_bytes()).map_err(ApiError::into_detail)
}

/// Returns the number of tasks of a queue in each state.
pub fn state_counts(queue: &QueueContents) -> StateCounts {
    let count = |state| queue.tasks.get(&state).copied().unwrap_or_default();
    StateCounts {
        scheduled: count(StateName::Scheduled),
        blocked: count(StateName::Blocked),
        ready: count(StateName::Ready),
        leased: count(StateName::Leased),
        retrying: count(StateName::Retrying),
        succeeded: count(StateName::Succeeded),
        dead: count(StateName::Dead),
        cancelled: count(StateName::Cancelled),
        expired: count(StateName::Expired),
    }
}

/// Answers queries about a source as its cluster would have at that time.
pub struct StoredCluster {
    opened: OpenedState,
    /// Replicated time of the source.
    now: Timestamp,
}

impl StoredCluster {
    /// Opens a source for queries about tasks in a state, or in all. See [`Source::open`].
    ///
    /// # Errors
    /// The source is cut, damaged or newer, or `scratch` cannot be written.
    pub fn open(
        source: Source<'_>,
        scratch: &Path,
        state: Option<TaskState>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Self, OfflineError> {
        let time = source.about().time;
        let with_archive = state.is_none_or(|state| translate::state_name(state).is_archived());
        let opened = source.open(scratch, with_archive, is_wanted)?;
        let now = opened.machine.time_offset().replicated(time).max(opened.machine.now());
        Ok(Self { opened, now })
    }

    /// Returns all queues, sorted by name.
    pub fn queues(&self) -> Vec<QueueDocument> {
        let views = self.opened.machine.queues(None, QUEUES_MAX);
        let documents = views.into_iter().map(|view| QueueDocument {
            paused_keys: self.opened.machine.paused_keys(view.name.as_str()),
            ..translate::queue_document(view, self.now)
        });
        documents.collect()
    }

    /// Returns a task without the parts that are on disk.
    pub fn task(&self, id: TaskId) -> Option<TaskDocument> {
        let machine = &self.opened.machine;
        Some(translate::task_document(machine.task(id)?, None, None, machine.time_offset()))
    }

    /// Returns the state and the options of a workflow.
    pub fn workflow(&self, id: WorkflowId) -> Option<WorkflowStatus> {
        let machine = &self.opened.machine;
        Some(translate::workflow_status(&machine.workflow(id)?, machine.time_offset()))
    }

    /// Returns some matching tasks after `after`, and the value of `after` for the next call if there
    /// may be more. A queue that does not exist has no tasks.
    ///
    /// # Errors
    /// The copy of the source cannot be read.
    pub fn tasks(
        &self,
        filter: &TaskFilter,
        after: Option<TaskId>,
    ) -> Result<(Vec<TaskDocument>, Option<TaskId>), OfflineError> {
        let filter =
            translate::task_filter(filter.clone(), self.now, self.opened.machine.time_offset());
        let OpenedState { machine, state, .. } = &self.opened;
        let direction = Direction::Ascending;
        let find = |it: &Machine| {
            it.tasks(&filter, direction, after, PAGE_DEFAULT, |_| true).unwrap_or_default()
        };
        let mut found = find(machine);
        if let Some(search) = machine.archive_search(&filter, direction, [after, found.1], |_| true)
        {
            let (rows, last) = state.search_archive(&search, PAGE_DEFAULT)?;
            let (views, next) = find(&machine.recall(machine.excerpt(None), rows));
            let archived = (views, direction.first([last, next]));
            found = direction.merge([found, archived], PAGE_DEFAULT, |view| view.id);
        }
        let (mut views, mut next) = found;
        let count = translate::fitting_tasks(&views);
        if count < views.len() {
            views.truncate(count);
            next = views.last().map(|view| view.id);
        }
        self.opened.state.read_errors(views.iter_mut().flat_map(TaskView::spilled_errors))?;
        if let Some(text) = filter.error_text() {
            views.retain(|view| view.last_error.as_ref().is_some_and(|it| it.contains(text)));
        }
        let tasks: Result<_, _> = views.into_iter().map(|view| self.document(view)).collect();
        Ok((tasks?, next))
    }

    /// Returns the records of a task, or `None` if there is no such task.
    ///
    /// # Errors
    /// The copy of the source cannot be read.
    pub fn records(&self, id: TaskId) -> Result<Option<Vec<RecordDocument>>, OfflineError> {
        let OpenedState { machine, state, .. } = &self.opened;
        let mut span = machine.record_span(id);
        state
            .read_archived(&[id.get()], |row, _| span.replace(row.task.record_span()).is_none())?;
        let Some(span) = span else { return Ok(None) };
        let document = |record| translate::record_document(record, machine.time_offset());
        Ok(state.records(id, span)?.map(|all| all.into_iter().map(document).collect()))
    }

    fn document(&self, view: TaskView) -> Result<TaskDocument, OfflineError> {
        let (state, offset) = (&self.opened.state, self.opened.machine.time_offset());
        let payload = state.payloads(&[view.id])?.pop().flatten();
        let (result, report) =
            (state.result(view.id)?, state.report(view.id, view.reports.last_slot())?);
        let report = report.map(|row| translate::report_document(row, offset));
        Ok(TaskDocument { report, ..translate::task_document(view, payload, result, offset) })
    }
}
