//! Conversion of payloads and results between text and JSON.

use ferry_api::{Envelope, TaskDocument, raw_json};
use serde_json::value::RawValue;

use crate::document::one_line;
use crate::failure::Failure;
use crate::{input, output};

/// Returns text unchanged if it is JSON that a node accepts, and as a JSON string otherwise.
pub(crate) fn json(text: &str) -> Box<RawValue> {
    input::json::parse(text).unwrap_or_else(|_| string(text))
}

pub(crate) fn string(text: &str) -> Box<RawValue> {
    raw_json(text).expect("any text can be a JSON string")
}

/// Converts an argument like [`json`]. Refuses text that only looks like JSON.
pub(crate) fn argument(text: &str) -> Result<Box<RawValue>, Failure> {
    input::json::parse(text).or_else(|invalid| {
        if input::json::looks_like_json(text) || text.starts_with('{') && text.contains(':') {
            let advice = "to send it as text, write it as a JSON string";
            return Err(Failure::new(format!("the argument is refused: {invalid}; {advice}")));
        }
        Ok(string(text))
    })
}

/// Returns a value on one line, or the description of its envelope.
pub(crate) fn shown(json: &RawValue) -> String {
    Envelope::of_json(json.get().as_bytes())
        .map_or_else(|| one_line(json.get()), |it| it.to_string())
}

/// Returns a line of a log, or the description of its envelope.
pub(crate) fn shown_line(line: &str) -> String {
    Envelope::of_line(line).map_or_else(|| line.to_owned(), |it| it.to_string())
}

/// Returns the beginning of a task's payload on one line, for tables.
pub(crate) fn summary(task: &TaskDocument) -> String {
    const CHARACTERS_MAX: usize = 60;
    if let Some(envelope) =
        task.payload.as_ref().and_then(|it| Envelope::of_json(it.get().as_bytes()))
    {
        return envelope.to_string();
    }
    let text = match (&task.payload, &task.payload_base64) {
        (Some(json), _) => json.get(),
        (None, Some(base64)) => base64,
        (None, None) => "",
    };
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    output::shorten(&line, CHARACTERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_kept_and_text_becomes_a_string() {
        for (text, expected) in [
            (r#"{"a": 1}"#, r#"{"a": 1}"#),
            ("17", "17"),
            ("\"x\"", "\"x\""),
            ("null", "null"),
            ("hello", "\"hello\""),
            ("{\"a\":", r#""{\"a\":""#),
            ("", "\"\""),
        ] {
            assert_eq!(json(text).get(), expected);
        }
    }

    #[test]
    fn json_that_a_node_refuses_is_sent_as_text() {
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert_eq!(json(&nested(56)).get(), nested(56));
        assert_eq!(json(&nested(57)).get(), format!("\"{}\"", nested(57)));
        assert_eq!(json(r#"["\udce9"]"#).get(), r#""[\"\\udce9\"]""#);
    }
}
