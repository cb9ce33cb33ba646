//! Reads as much of a row as its order needs. The cluster checks the rest.

use std::collections::{BTreeMap, BTreeSet};

use ferry_api::{NewTask, NewWorkflow, OnConflict, TaskBatch, raw_json};
use ferry_types::limits::BODY_BYTES_MAX;
use ferry_types::{IdempotencyKey, QueueName};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

#[derive(Clone)]
pub(crate) struct RowId {
    pub(crate) position: i64,
    /// A hash of the id and the request. Positions repeat after a restore of the database, and a
    /// row can be edited while the relay is cut off.
    pub(crate) fingerprint: i64,
}

/// The tasks of an accepted batch that may never run.
pub(crate) struct Remainder {
    pub(crate) id: RowId,
    pub(crate) body: String,
    pub(crate) error: String,
}

pub(crate) struct Row {
    pub(crate) id: RowId,
    /// Its request, or the reason why it has none.
    pub(crate) write: Result<Write, String>,
    /// True if another transaction has locked or just changed it.
    pub(crate) is_busy: bool,
}

pub(crate) struct Write {
    /// `None` for a workflow.
    pub(crate) queue: Option<QueueName>,
    pub(crate) idempotency_key: IdempotencyKey,
    pub(crate) body: Box<RawValue>,
    pub(crate) traceparent: Option<String>,
    pub(crate) keys: BTreeSet<Key>,
    pub(crate) shape: Shape,
    /// The indexes of the tasks that replace the owner of their unique key.
    pub(crate) replacements: BTreeSet<usize>,
}

/// Rows that share a key are sent one after another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) queue: QueueName,
    is_unique: bool,
    name: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Task,
    UniqueTask {
        replaces: bool,
        has_time: bool,
    },
    /// A batch, a workflow, or a body that the cluster will reject.
    Other,
}

/// A task, or a list of them.
#[derive(Deserialize)]
struct Fields {
    queue: Option<QueueName>,
    key: Option<String>,
    unique: Option<Unique>,
    tasks: Option<Vec<Fields>>,
}

#[derive(Deserialize)]
struct Unique {
    key: String,
    on_conflict: Option<OnConflict>,
    #[serde(default)]
    until: Value,
}

impl Unique {
    fn replaces(&self) -> bool {
        self.on_conflict == Some(OnConflict::Replace)
    }
}

impl Write {
    pub(crate) fn new(
        id: &str,
        queue: Option<&[u8]>,
        body: &[u8],
        traceparent: Option<&[u8]>,
    ) -> Result<Self, String> {
        let queue = queue.map(|name| String::from_utf8_lossy(name).parse::<QueueName>());
        let queue = queue.transpose().map_err(|rule| format!("the queue is invalid: {rule}"))?;
        let idempotency_key = id.parse().map_err(|rule| format!("the id is invalid: {rule}"))?;
        if body.len() > BODY_BYTES_MAX {
            return Err(format!("the body is too large: the limit is {BODY_BYTES_MAX} bytes"));
        }
        let body: Box<RawValue> = serde_json::from_slice(body)
            .map_err(|error| format!("the body is not JSON: {error}"))?;
        if !body.get().starts_with('{') {
            return Err(r#"the body must be a JSON object, such as {"payload": 1}"#.into());
        }
        // It can become a header. Nodes also ignore an invalid one.
        let traceparent = traceparent.filter(|text| text.iter().all(u8::is_ascii_graphic));
        let traceparent = traceparent.map(|text| String::from_utf8_lossy(text).into());
        let (shape, tasks) = match serde_json::from_str(body.get()) {
            Ok(Fields { tasks: Some(tasks), .. }) => (Shape::Other, tasks),
            Ok(task) if queue.is_some() => {
                let shape = task.unique.as_ref().map_or(Shape::Task, |unique| Shape::UniqueTask {
                    replaces: unique.replaces(),
                    has_time: unique.until.is_number(),
                });
                (shape, vec![task])
            }
            Ok(_) | Err(_) => (Shape::Other, Vec::new()),
        };
        let (mut keys, mut replacements) = (BTreeSet::new(), BTreeSet::new());
        for (index, task) in tasks.into_iter().enumerate() {
            if task.unique.as_ref().is_some_and(Unique::replaces) {
                replacements.insert(index);
            }
            let Some(queue) = queue.as_ref().or(task.queue.as_ref()) else { continue };
            for (is_unique, name) in [(false, task.key), (true, task.unique.map(|it| it.key))] {
                keys.extend(name.map(|name| Key { queue: queue.clone(), is_unique, name }));
            }
        }
        Ok(Self { queue, idempotency_key, body, traceparent, keys, shape, replacements })
    }

    /// Returns true if a node of this version would know all fields of the body.
    pub(crate) fn has_known_fields(&self) -> bool {
        let body = self.body.get();
        match self.queue {
            Some(_) => {
                serde_json::from_str::<NewTask>(body).is_ok()
                    || serde_json::from_str::<TaskBatch>(body).is_ok()
            }
            None => serde_json::from_str::<NewWorkflow>(body).is_ok(),
        }
    }

    /// Returns the body of a batch with only these tasks, which keep their bytes.
    pub(crate) fn batch_of(&self, indexes: &[usize]) -> Option<String> {
        let mut batch: BTreeMap<String, Vec<&RawValue>> =
            serde_json::from_str(self.body.get()).ok()?;
        let tasks = batch.get_mut("tasks")?;
        *tasks = indexes.iter().map(|&index| tasks.get(index).copied()).collect::<Option<_>>()?;
        serde_json::to_string(&batch).ok()
    }

    /// Returns the body with another `unique`, if it needs one. Other values keep their bytes.
    pub(crate) fn unique_body(&self, until_ms: Option<u64>) -> Option<Box<RawValue>> {
        let fields = || serde_json::from_str::<BTreeMap<String, &RawValue>>(self.body.get()).ok();
        let unique = match self.shape {
            Shape::Task => until_ms
                .map(|until| json!({"key": self.idempotency_key.as_str(), "until": until}))?,
            // `return` would store its response, and repeat it when a failed row is retried.
            Shape::UniqueTask { replaces: false, .. } => {
                let mut unique: Value =
                    serde_json::from_str(fields()?.get("unique")?.get()).ok()?;
                unique.as_object_mut()?.remove("on_conflict")?;
                unique
            }
            Shape::UniqueTask { replaces: true, .. } | Shape::Other => return None,
        };
        let (unique, mut fields) = (raw_json(&unique).ok()?, fields()?);
        fields.insert("unique".into(), &unique);
        raw_json(&fields).ok()
    }
}
