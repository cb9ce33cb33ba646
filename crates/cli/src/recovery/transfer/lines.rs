//! The lines of an export. `docs/reference/export.md` describes them.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::LazyLock;

use ferry_api::{
    QueueDocument, RecordDocument, TaskDocument, TaskState, WorkflowOptions, raw_json,
};
use ferry_types::{QueueName, TaskId, Timestamp, WorkflowId};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::document::{Document, Fields};
use crate::output;

/// Version of the format. A reader rejects higher ones.
pub(in crate::recovery) const VERSION: u32 = 1;

/// Replaces `payload` if its JSON has a line break, which must neither end the line nor be lost.
const PAYLOAD_TEXT: &str = "payload_text";

/// The records of a task. Its document has only their number.
pub(super) const RECORD_LIST: &str = "record_list";

/// The content of a task line.
pub(super) type Exported = (TaskDocument, Vec<RecordDocument>);

/// A line: an object with one field.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::recovery) enum Line {
    FerryExport(Head),
    Queue(Queue),
    Workflow(Workflow),
    Task(Box<RawValue>),
    Dependency(Dependency),
    End(End),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::recovery) struct Head {
    pub(super) version: u32,
    cluster: String,
    #[serde(with = "time")]
    pub(super) time: Timestamp,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::recovery) struct Queue {
    pub(super) queue: QueueName,
    pub(super) settings: Box<RawValue>,
    #[serde(default)]
    pub(super) paused: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) paused_keys: Vec<String>,
}

/// The options of a workflow that has any.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::recovery) struct Workflow {
    pub(in crate::recovery) id: WorkflowId,
    pub(in crate::recovery) options: WorkflowOptions,
}

/// A task that an exported one depends on, and that is not exported itself. It has only an id if it
/// no longer existed.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::recovery) struct Dependency {
    pub(super) id: TaskId,
    #[serde(flatten)]
    pub(super) found: Option<Found>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Found {
    pub(super) queue: QueueName,
    pub(super) state: TaskState,
    #[serde(with = "time")]
    pub(super) enqueued_at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) moved_from: Option<QueueName>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::recovery) struct End {
    /// For readers. An import accepts a file from which tasks were deleted.
    #[serde(default)]
    pub(in crate::recovery) tasks: u64,
}

/// Returns true if a file with these first bytes is meant to be an export.
pub(super) fn is_export(start: &[u8]) -> bool {
    start.starts_with(b"{\"ferry_export\"")
}

/// Returns true if a task in this state is imported. Other tasks have nothing left to do.
pub(in crate::recovery) fn is_imported(state: TaskState) -> bool {
    !state.is_finished() || state == TaskState::Dead
}

impl Head {
    pub(in crate::recovery) const fn new(cluster: String, time: Timestamp) -> Self {
        Self { version: VERSION, cluster, time }
    }
}

impl Dependency {
    pub(in crate::recovery) fn new(id: TaskId, task: Option<&TaskDocument>) -> Self {
        let found = |task: &TaskDocument| Found {
            queue: task.queue.clone(),
            state: task.state,
            enqueued_at: task.created_at(),
            moved_from: task.moved_from.clone(),
        };
        Self { id, found: task.map(found) }
    }
}

impl Line {
    pub(in crate::recovery) fn queue(queue: &Document<QueueDocument>) -> Self {
        let settings = queue.fields().get("settings").unwrap_or(RawValue::NULL).to_owned();
        let (paused, paused_keys) = (queue.paused, queue.paused_keys.clone());
        Self::Queue(Queue { queue: queue.queue.clone(), settings, paused, paused_keys })
    }

    pub(in crate::recovery) fn task(
        task: &Document<TaskDocument>,
        records: Option<&RawValue>,
    ) -> Self {
        let is_line_break = |letter| matches!(letter, '\n' | '\r');
        if records.is_none() && !task.json().get().contains(is_line_break) {
            return Self::Task(task.json().to_owned());
        }
        let mut fields = task.fields();
        if let Some(records) = records {
            fields.set(RECORD_LIST, &records);
        }
        if let Some(payload) = task.payload.as_ref().filter(|it| it.get().contains(is_line_break)) {
            fields.remove("payload");
            fields.set(PAYLOAD_TEXT, &payload.get());
        }
        // The remaining line breaks are white space in a result, a report or a record.
        let json = raw_json(&fields).map(|json| json.get().replace(is_line_break, " "));
        Self::Task(json.and_then(RawValue::from_string).expect("JSON stays JSON"))
    }

    pub(in crate::recovery) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        serde_json::to_writer(&mut *out, self)?;
        out.write_all(b"\n")
    }
}

/// Reads the object of a task line. An unknown field is an error, because it would be lost.
pub(super) fn read_task(json: &RawValue) -> Result<Exported, String> {
    static KNOWN: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let schema = schemars::schema_for!(TaskDocument);
        let fields = schema.get("properties").and_then(|fields| fields.as_object());
        let names = fields.into_iter().flat_map(|fields| fields.keys().cloned());
        names.chain([PAYLOAD_TEXT.to_owned(), RECORD_LIST.to_owned()]).collect()
    });
    let mut task: TaskDocument =
        serde_json::from_str(json.get()).map_err(|error| reason(&error))?;
    let fields = Fields::of(json);
    if let Some(name) = fields.names().find(|name| !KNOWN.contains(*name)) {
        return Err(format!("unknown field {name:?}; correct it, or use a newer ferry binary"));
    }
    if let Some(text) = fields.get(PAYLOAD_TEXT) {
        let payload = serde_json::from_str(text.get()).and_then(RawValue::from_string);
        let invalid = |_| format!("`{PAYLOAD_TEXT}` must be a string that contains JSON");
        if task.payload.replace(payload.map_err(invalid)?).is_some() {
            return Err(format!("`payload` cannot be combined with `{PAYLOAD_TEXT}`"));
        }
    }
    let records = serde_json::from_str(fields.get(RECORD_LIST).map_or("[]", RawValue::get));
    Ok((task, records.map_err(|error| format!("`{RECORD_LIST}`: {}", reason(&error)))?))
}

/// Returns the message of an error without its position, which does not count from the start of the
/// file.
pub(super) fn reason(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(&*message, |(start, _)| start);
    output::shorten(message, 300)
}

/// Times in RFC 3339 format.
mod time {
    use ferry_types::Timestamp;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(time: &Timestamp, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(time)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Timestamp, D::Error> {
        crate::arguments::timestamp(&String::deserialize(from)?)
            .map_err(|rule| D::Error::custom(format!("a time {rule}")))
    }
}
