use std::fmt;

use ferry_types::limits::TASKS_PER_REQUEST_MAX;
use ferry_types::{TaskId, Timestamp};
use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{CheckedTask, InvalidField, NewTask};

/// The body of `POST /v1/queues/{queue}/tasks`: one task or a batch.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum EnqueueRequest {
    /// One task. The response is the task.
    One(Box<NewTask>),
    /// A batch. The response contains the ids of its tasks.
    Many(TaskBatch),
}

/// Several tasks for one queue. Either all of them are enqueued or none.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskBatch {
    /// The tasks. Their ids increase in this order.
    #[schemars(length(min = 1, max = TASKS_PER_REQUEST_MAX))]
    pub tasks: Vec<NewTask>,
}

/// The ids of the tasks of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EnqueuedTasks {
    /// The tasks, in the order of the request.
    pub tasks: Vec<EnqueuedTask>,
}

/// A task that was enqueued in a batch, or with `Prefer: id-only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EnqueuedTask {
    /// The id of the task, as in `/v1/tasks/{task}`.
    pub id: TaskId,
    /// True if the task existed already and owns the unique key of the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub existed: bool,
}

impl TaskBatch {
    /// Checks all tasks. `run_at` may be at most ten years after `now`.
    ///
    /// # Errors
    /// The first invalid field, with the index of its task.
    pub fn check(self, now: Timestamp) -> Result<Vec<CheckedTask>, InvalidField> {
        InvalidField::check_items("tasks", self.tasks.len(), TASKS_PER_REQUEST_MAX)?;
        let check = |(index, task): (usize, NewTask)| {
            task.check(now).map_err(|invalid| invalid.within(format_args!("tasks[{index}]")))
        };
        self.tasks.into_iter().enumerate().map(check).collect()
    }
}

impl<'de> Deserialize<'de> for EnqueueRequest {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(OneOrMany)
    }
}

/// Distinguishes a task from a batch by the first key, because only a batch has `tasks`. serde's
/// `untagged` would parse the payload into a tree.
struct OneOrMany;

impl<'de> Visitor<'de> for OneOrMany {
    type Value = EnqueueRequest;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a task, or an object with `tasks`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<EnqueueRequest, A::Error> {
        let first = map.next_key::<String>()?;
        let is_batch = first.as_deref() == Some("tasks");
        let fields = MapAccessDeserializer::new(WithFirstKey { first, rest: map });
        if is_batch {
            return TaskBatch::deserialize(fields).map(EnqueueRequest::Many);
        }
        NewTask::deserialize(fields).map(|task| EnqueueRequest::One(Box::new(task)))
    }
}

/// An object whose first key has already been read.
struct WithFirstKey<A> {
    first: Option<String>,
    rest: A,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithFirstKey<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        match self.first.take() {
            Some(key) => seed.deserialize(key.into_deserializer()).map(Some),
            None => self.rest.next_key_seed(seed),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.rest.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(0);

    fn parse(json: &str) -> serde_json::Result<EnqueueRequest> {
        serde_json::from_str(json)
    }

    fn batch(json: &str) -> TaskBatch {
        match parse(json).expect("well-formed") {
            EnqueueRequest::Many(batch) => batch,
            EnqueueRequest::One(_) => panic!("{json} was read as one task"),
        }
    }

    #[test]
    fn object_with_tasks_is_a_batch() {
        let tasks = batch(r#"{"tasks": [{"payload": {"a":  1}}, {"payload_base64": ""}]}"#).tasks;
        assert_eq!(tasks.len(), 2);
        assert_eq!(tasks[0].payload.as_ref().map(|json| json.get()), Some(r#"{"a":  1}"#));
        let one = parse(r#" {"payload": [1,  2], "priority": 9} "#).expect("well-formed");
        let EnqueueRequest::One(task) = one else { panic!("one task was read as a batch") };
        assert_eq!(task.payload.as_ref().map(|json| json.get()), Some("[1,  2]"));
        assert_eq!(task.priority, Some(9));
        assert!(matches!(parse("{}"), Ok(EnqueueRequest::One(_))));
    }

    #[test]
    fn errors_name_the_field_and_its_position() {
        for (json, expected) in [
            (r#"{"tasks": [], "queue": "a"}"#, "unknown field `queue`, expected `tasks` at line 1"),
            (r#"{"queue": "a"}"#, "unknown field `queue`, expected one of `payload`"),
            (r#"{"tasks": [{"payload": 1, "x": 1}]}"#, "unknown field `x`, expected one of"),
            (r#"{"tasks": {}}"#, "invalid type: map, expected a sequence at line 1 column 10"),
            (r#"{"payload": 1, "payload": 1}"#, "duplicate field `payload` at line 1 column 24"),
            ("[]", "invalid type: sequence, expected a task, or an object with `tasks`"),
            (r#"{"payload": 1} x"#, "trailing characters at line 1 column 16"),
            (r#"{"payload": "#, "EOF while parsing a value at line 1 column 12"),
        ] {
            let message = parse(json).expect_err("malformed").to_string();
            assert!(message.starts_with(expected), "{json}: {message}");
        }
    }

    #[test]
    fn invalid_task_of_a_batch_is_named_by_its_index() {
        let json = r#"{"tasks": [{"payload": 1}, {"payload": 1, "priority": 10}]}"#;
        let error = batch(json).check(NOW).expect_err("out of range");
        assert_eq!(error.to_string(), "`tasks[1].priority` must be an integer from 0 to 9, not 10");
        assert_eq!(error.field, "tasks[1].priority");
    }

    #[test]
    fn batch_has_1_to_1000_tasks() {
        let error = |tasks| TaskBatch { tasks }.check(NOW).expect_err("out of range").to_string();
        let task = NewTask::bytes(b"x");
        assert_eq!(error(vec![]), "`tasks` must have 1 to 1000 items, not 0");
        assert_eq!(error(vec![task.clone(); 1_001]), "`tasks` must have 1 to 1000 items, not 1001");
        assert_eq!(TaskBatch { tasks: vec![task; 1_000] }.check(NOW).expect("valid").len(), 1_000);
    }
}
