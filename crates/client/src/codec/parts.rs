//! Finds the values, texts and names in the JSON of a request or a response.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use ferry_api::Envelope;
use ferry_types::record_names::{AGAIN, ORDER};
use serde_json::from_str;
use serde_json::value::RawValue;

const NAMES: [&str; 8] =
    ["queue", "queues", "worker", "locks", "schedule", "dead_letter_queue", "moved_from", "to"];
/// Maps whose keys users choose.
const OPAQUE: [&str; 5] = ["labels", "selector", "resources", "annotations", "types"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Name,
    Payload,
    /// A payload inside a string.
    PayloadJson,
    PayloadBase64,
    Result,
    /// The value of a record or of a signal.
    Value,
    /// A value that never goes to the store.
    Report,
    Error,
    StepError,
    Message,
    Log,
}

pub(super) type Part = (Kind, Range<usize>);
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Returns the parts in their order.
pub(super) fn find(json: &str) -> serde_json::Result<Vec<Part>> {
    let mut found = Vec::new();
    visit(json.trim_start(), "", &mut found)?;
    found.sort_unstable_by_key(|(_, part)| part.as_ptr());
    let start = |part: &str| part.as_ptr().addr() - json.as_ptr().addr();
    Ok(found.into_iter().map(|(kind, it)| (kind, start(it)..start(it) + it.len())).collect())
}

/// Replaces ranges, which must be in order.
pub(super) fn replace(json: &str, edits: Vec<(Range<usize>, String)>) -> String {
    let (mut changed, mut end) = (String::new(), 0);
    for (range, new) in edits {
        changed.extend([&json[end..range.start], &new]);
        end = range.end;
    }
    changed + &json[end..]
}

/// Returns the text of an envelope. Most other values are not parsed.
pub(super) fn envelope_text(json: &str) -> Option<Cow<'_, str>> {
    json.strip_prefix('{')?.trim_start().strip_prefix('"')?.strip_prefix(Envelope::FIELD)?;
    Envelope::text_of(json.as_bytes())
}

/// `name` is the field that has this JSON, or a list with it.
fn visit<'a>(
    json: &'a str,
    name: &str,
    found: &mut Vec<(Kind, &'a str)>,
) -> serde_json::Result<()> {
    if json.starts_with('[') {
        for item in from_str::<Vec<&RawValue>>(json)? {
            match name {
                "output" => found.push((Kind::Report, item.get())),
                _ => visit(item.get(), name, found)?,
            }
        }
    } else if json.starts_with('{') {
        let fields: Fields<'_> = from_str(json)?;
        for (field, value) in &fields {
            match kind_of(field, value.get(), name, &fields) {
                Some(kind) => found.push((kind, value.get())),
                None if OPAQUE.contains(&field.as_str()) && value.get().starts_with('{') => {}
                None => visit(value.get(), field, found)?,
            }
        }
    } else if json.starts_with('"') && NAMES.contains(&name) {
        found.push((Kind::Name, json));
    }
    Ok(())
}

fn kind_of(field: &str, json: &str, parent: &str, siblings: &Fields<'_>) -> Option<Kind> {
    Some(match field {
        "payload" => Kind::Payload,
        "result" => Kind::Result,
        "value" if !is_note(parent, siblings) => Kind::Value,
        "progress" | "payloads" => Kind::Report,
        "log" if json.starts_with('[') => Kind::Log,
        _ if !json.starts_with('"') => return None,
        "payload_json" => Kind::PayloadJson,
        "payload_base64" => Kind::PayloadBase64,
        "error" if parent == "steps" => Kind::StepError,
        "error" | "last_error" if parent != "filter" => Kind::Error,
        "message" => Kind::Message,
        _ => return None,
    })
}

/// Returns true if the `value` of an object is the library's own, which the nodes read.
fn is_note(parent: &str, fields: &Fields<'_>) -> bool {
    let text = |name| from_str::<String>(fields.get(name)?.get()).ok();
    match (parent, text("kind").as_deref()) {
        ("records", None | Some("result")) => {
            text("name").is_some_and(|it| it == ORDER || it == AGAIN)
        }
        ("records", Some(kind)) => !matches!(kind, "signal" | "outcome"),
        _ => fields.contains_key("tasks"),
    }
}
