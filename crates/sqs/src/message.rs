//! Stores a message in the payload of a task.
//!
//! | message | payload |
//! |---|---|
//! | JSON | the same JSON |
//! | other text | its bytes |
//! | with attributes | `{"sqs_attributes": {...}, "json": BODY}`, or `"text"` with a string |
//! | the same, if escapes make that too long | the byte 0xFF, that JSON without the body, a line feed, the body |

pub(crate) mod attributes;

use base64::prelude::{BASE64_STANDARD, Engine};
use ferry_api::payload_check::check_json;
use ferry_api::{NewTask, TaskDocument};
use ferry_types::TaskId;
use ferry_types::limits::PAYLOAD_BYTES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::text;
use attributes::Attributes;

/// The label with the group of a message that has no key.
pub(crate) const GROUP_LABEL: &str = "MessageGroupId";
/// The beginning of JSON with attributes.
const ENVELOPE: &str = r#"{"sqs_attributes":"#;
/// The first byte of a binary payload with attributes. UTF-8 never contains it.
const BINARY_ENVELOPE: u8 = 0xff;
/// Nesting of JSON that leaves room for the envelope and the request around it.
const DEPTH_MAX: usize = 56;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Message {
    pub(crate) body: String,
    pub(crate) attributes: Attributes,
    /// The attributes that SQS defines. Only `AWSTraceHeader` exists.
    pub(crate) system_attributes: Attributes,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    sqs_attributes: Attributes,
    #[serde(default, skip_serializing_if = "Attributes::is_empty")]
    sqs_system_attributes: Attributes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    json: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

impl Message {
    /// Returns the size that counts towards the limit of a queue.
    pub(crate) fn size(&self) -> usize {
        self.body.len() + self.attributes.size()
    }

    /// Returns a task with the message as its payload, or `None` if that would be too long.
    pub(crate) fn into_task(self) -> Option<NewTask> {
        let Self { body, attributes, system_attributes } = self;
        let binary = |bytes: &[u8]| {
            let payload_base64 = Some(BASE64_STANDARD.encode(bytes));
            (bytes.len() <= PAYLOAD_BYTES_MAX)
                .then(|| NewTask { payload_base64, ..NewTask::default() })
        };
        let json = as_json(&body);
        if attributes.is_empty() && system_attributes.is_empty() && !body.starts_with(ENVELOPE) {
            return json.map(NewTask::json).or_else(|| binary(body.as_bytes()));
        }
        // An absent member and `null` look the same when they are read.
        let json = json.filter(|json| json.get() != "null");
        let text = json.is_none().then(|| body.clone());
        let envelope = Envelope {
            sqs_attributes: attributes,
            sqs_system_attributes: system_attributes,
            json,
            text,
        };
        let whole = to_raw_value(&envelope).ok()?;
        if whole.get().len() <= PAYLOAD_BYTES_MAX {
            return Some(NewTask::json(whole));
        }
        let head = serde_json::to_vec(&Envelope { json: None, text: None, ..envelope }).ok()?;
        binary(&[&[BINARY_ENVELOPE], &head[..], b"\n", body.as_bytes()].concat())
    }

    /// Reads the payload of any task. A body that SQS would not allow is returned in base64.
    pub(crate) fn of_task(task: &TaskDocument) -> Self {
        let bytes = match &task.payload {
            Some(json) => json.get().as_bytes().to_vec(),
            None => task.payload_bytes().unwrap_or_default(),
        };
        let opened = open(&bytes, task.payload.is_some());
        opened.filter(|message| message.body.chars().all(text::is_allowed)).unwrap_or_else(|| {
            let body = match String::from_utf8(bytes) {
                Ok(body) if body.chars().all(text::is_allowed) => body,
                Ok(body) => BASE64_STANDARD.encode(body),
                Err(error) => BASE64_STANDARD.encode(error.as_bytes()),
            };
            Self { body, ..Self::default() }
        })
    }
}

/// Returns the body if Ferry accepts it as JSON, and returns it byte for byte.
fn as_json(body: &str) -> Option<Box<RawValue>> {
    let json: &RawValue = serde_json::from_str(body).ok()?;
    (json.get().len() == body.len() && check_json(body, DEPTH_MAX).is_ok()).then(|| json.to_owned())
}

/// Reads a payload with attributes.
fn open(payload: &[u8], is_json: bool) -> Option<Message> {
    let (head, rest) = match payload {
        [BINARY_ENVELOPE, rest @ ..] => {
            let end = rest.iter().position(|byte| *byte == b'\n')?;
            (&rest[..end], Some(str::from_utf8(&rest[end + 1..]).ok()?))
        }
        _ if is_json && payload.starts_with(ENVELOPE.as_bytes()) => (payload, None),
        _ => return None,
    };
    let Envelope { sqs_attributes, sqs_system_attributes, json, text } =
        serde_json::from_slice(head).ok()?;
    let body = rest.or(json.as_deref().map(RawValue::get)).map(Into::into).or(text)?;
    Some(Message { body, attributes: sqs_attributes, system_attributes: sqs_system_attributes })
}

/// Returns a UUID whose last digits are the number of the task, in hexadecimal.
pub(crate) fn id(cluster: &str, task: TaskId) -> String {
    let hash = cluster.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    text::uuid(hash, task.get())
}

pub(crate) fn sequence_number(task: TaskId) -> String {
    format!("{:020}", task.get())
}
