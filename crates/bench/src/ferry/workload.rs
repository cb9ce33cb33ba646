use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, BytesMut};
use ferry_api::{NewTask, QueueSettings};
use serde_json::{Map, Value};

use crate::{RequestError, Shape};

/// Placeholder for a number in the fields of a task.
const NUMBER: &str = "{n}";
/// Number of different values of the placeholder.
const NUMBERS: u64 = 1_000;

/// Settings of the benchmark's queues, and additional fields of its tasks.
#[derive(Debug, Default)]
pub struct Workload {
    settings: QueueSettings,
    /// JSON of the additional task fields, split at the placeholder.
    fields: Vec<String>,
    shape: Shape,
    pub(super) is_spread: bool,
    next: AtomicU64,
    hasher: RandomState,
}

impl Workload {
    /// Parses queue settings and task fields, which are JSON objects as in the API. `{n}` in a
    /// string of the task is replaced with a number from 0 to 999, so that tasks differ.
    ///
    /// # Errors
    /// If one of them is not valid, or the task has a payload.
    pub fn new(queue: Option<&str>, task: Option<&str>) -> Result<Self, RequestError> {
        let settings: QueueSettings = match queue {
            Some(json) => serde_json::from_str(json).map_err(|error| invalid("queue", &error))?,
            None => QueueSettings::default(),
        };
        settings.check().map_err(|error| invalid("queue", &error))?;
        let Some(json) = task else { return Ok(Self { settings, ..Self::default() }) };
        let fields: Map<String, Value> =
            serde_json::from_str(json).map_err(|error| invalid("task", &error))?;
        if fields.contains_key("payload") || fields.contains_key("payload_base64") {
            return Err(invalid("task", &"the payload cannot be set"));
        }
        let checked: Result<NewTask, _> = serde_json::from_value(Value::Object(fields.clone()));
        checked.map_err(|error| invalid("task", &error))?;
        let text = Value::Object(fields).to_string();
        // Removes only the outer braces, because the last field may be an object.
        let text = &text[1..text.len() - 1];
        let fields = match text {
            "" => Vec::new(),
            text => text.split(NUMBER).map(Into::into).collect(),
        };
        Ok(Self { settings, fields, ..Self::default() })
    }

    /// Adds the fields of a shape to the tasks, which must not have these fields already.
    pub fn with_shape(self, shape: Shape) -> Self {
        Self { shape, ..self }
    }

    /// Connects producers and workers to all nodes in turn if `is_spread`, as a load balancer does.
    pub fn with_spread(self, is_spread: bool) -> Self {
        Self { is_spread, ..self }
    }

    /// Returns the next task without its payload. `key` is the idempotency key of its request.
    pub(super) fn task(&self, key: Option<&str>) -> NewTask {
        let mut json = BytesMut::new();
        self.put_fields(&mut json, key);
        let Some(comma) = json.first_mut() else { return NewTask::default() };
        *comma = b'{';
        json.put_u8(b'}');
        serde_json::from_slice(&json).expect("the fields are those of a task")
    }

    pub(super) fn settings(&self) -> QueueSettings {
        self.settings.clone()
    }

    /// Appends the additional fields to a task's JSON. An idempotency key always gets the same
    /// fields, because a node rejects a repeated request that differs.
    pub(super) fn put_fields(&self, body: &mut BytesMut, key: Option<&str>) {
        let number = match key {
            Some(key) => self.hasher.hash_one(key),
            None => self.next.fetch_add(1, Ordering::Relaxed),
        };
        self.shape.put_fields(body, number);
        let Some((first, others)) = self.fields.split_first() else { return };
        body.put_u8(b',');
        body.put_slice(first.as_bytes());
        if others.is_empty() {
            return;
        }
        let number = (number % NUMBERS).to_string();
        for text in others {
            body.put_slice(number.as_bytes());
            body.put_slice(text.as_bytes());
        }
    }
}

fn invalid(option: &str, error: &dyn std::fmt::Display) -> RequestError {
    RequestError::new(format!("--{option} is not valid: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(workload: &Workload) -> String {
        let mut body = BytesMut::new();
        workload.put_fields(&mut body, None);
        String::from_utf8(body.to_vec()).expect("JSON is valid UTF-8")
    }

    #[test]
    fn the_placeholder_is_replaced_by_a_number() {
        let workload = Workload::new(None, Some(r#"{"key":"k{n}","locks":["l{n}"]}"#))
            .expect("the options are valid");
        assert_eq!(written(&workload), r#","key":"k0","locks":["l0"]"#);
        assert_eq!(written(&workload), r#","key":"k1","locks":["l1"]"#);
        let unique = Workload::new(None, Some(r#"{"unique":{"key":"u{n}"}}"#))
            .expect("the options are valid");
        assert_eq!(written(&unique), r#","unique":{"key":"u0"}"#);
        let same = Workload::new(None, Some(r#"{"type":"send"}"#)).expect("the options are valid");
        assert_eq!(written(&same), r#","type":"send""#);
        for nothing in [None, Some("{}")] {
            assert_eq!(written(&Workload::new(None, nothing).expect("the options are valid")), "");
        }
    }

    #[test]
    fn invalid_json_and_unknown_fields_are_rejected() {
        let cases = [
            (Some(r#"{"colour":1}"#), None),
            (Some(r#"{"lease_ms":0}"#), None),
            (None, Some(r#"{"colour":1}"#)),
            (None, Some(r#"{"payload":1}"#)),
            (None, Some("[]")),
        ];
        for (queue, task) in cases {
            assert!(Workload::new(queue, task).is_err(), "{queue:?} {task:?}");
        }
    }
}
