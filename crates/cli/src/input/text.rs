//! Reads one payload per line of text.

use std::io::BufRead;

use super::lines::NOT_UTF_8;
use super::{Lines, Payload, ReadError, Sink, json, table};
use crate::payload;

/// Reads each line as a string. If `is_guess`, warns of text that may have another format.
pub(super) fn read_strings(
    mut lines: Lines<impl BufRead>,
    is_guess: bool,
    sink: &mut dyn Sink,
) -> Result<(), ReadError> {
    let mut doubts = Doubts::new(is_guess);
    while lines.next_filled()? {
        let (text, line) = (lines.text()?, lines.number());
        doubts.check_for_table(text, line, sink);
        if json::looks_like_json(text) {
            let advice = "looks like JSON, but is sent as a string; see --format jsonl";
            doubts.raise(Doubt::Json, sink, || format!("line {line} {advice}"));
        }
        if text.ends_with([' ', '\t']) {
            let message = || format!("line {line} ends with white space, which is kept");
            doubts.raise(Doubt::Space, sink, message);
        }
        sink.payload(line, Payload::Json(payload::string(text)))?;
    }
    Ok(())
}

/// Reads each line as JSON, as a string or as bytes. If `is_guess`, warns of a mixture, and refuses
/// broken JSON in an input that begins like JSON Lines.
pub(super) fn read_mixed(
    mut lines: Lines<impl BufRead>,
    is_guess: bool,
    sink: &mut dyn Sink,
) -> Result<(), ReadError> {
    let mut doubts = Doubts::new(is_guess);
    let mut lone_array = json::LoneArray::default();
    let (mut begins_like_json, mut first_json, mut first_string) = (None, None, None);
    while lines.next_filled()? {
        let line = lines.number();
        let is_strict = *begins_like_json.get_or_insert_with(|| {
            is_guess && json::looks_like_json(&String::from_utf8_lossy(lines.bytes()))
        });
        let must_be_json =
            is_strict && matches!(lines.bytes().trim_ascii_start(), [b'{' | b'[', ..]);
        let payload = match lines.text().map(|text| (text, json::parse(text))) {
            Ok((_, Ok(json))) => {
                first_json.get_or_insert(line);
                Payload::Json(json)
            }
            Ok((_, Err(invalid))) if must_be_json => {
                let advice = "to send such lines as strings, use --format text";
                return Err(lines.error(format!("{invalid}; {advice}")));
            }
            Ok((text, Err(_))) => {
                first_string.get_or_insert(line);
                doubts.check_for_table(text, line, sink);
                Payload::Json(payload::string(text))
            }
            Err(error) if must_be_json => return Err(error),
            Err(_) => {
                let message = || format!("line {line} is sent as bytes, because {NOT_UTF_8}");
                doubts.raise(Doubt::Encoding, sink, message);
                Payload::Bytes(lines.bytes().to_vec())
            }
        };
        if let (Some(json), Some(string)) = (first_json, first_string) {
            doubts.raise(Doubt::Json, sink, || {
                format!(
                    "the input mixes JSON (line {json}) and text (line {string}); use --format \
                     text to send every line as a string, or --format mixed to keep this"
                )
            });
        }
        lone_array.note(&payload);
        sink.payload(line, payload)?;
    }
    if is_guess {
        lone_array.warn(sink);
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    Json,
    Table,
    Encoding,
    Space,
}

/// Warns once of each kind of doubt.
struct Doubts {
    is_wanted: bool,
    raised: Vec<Doubt>,
    /// The first line, while the second has not arrived.
    first: Option<String>,
    is_past_start: bool,
}

impl Doubts {
    const fn new(is_wanted: bool) -> Self {
        Self { is_wanted, raised: Vec::new(), first: None, is_past_start: false }
    }

    fn raise(&mut self, doubt: Doubt, sink: &mut dyn Sink, message: impl FnOnce() -> String) {
        if self.is_wanted && !self.raised.contains(&doubt) {
            self.raised.push(doubt);
            sink.warn(message());
        }
    }

    fn check_for_table(&mut self, text: &str, line: u64, sink: &mut dyn Sink) {
        if !std::mem::replace(&mut self.is_past_start, true) {
            self.first = Some(text.to_owned());
        } else if self.first.take().is_some_and(|first| table::looks_like_table(&first, text)) {
            let advice = "use --format csv for one object per row, or --format text to keep this";
            let message = || format!("line {line} looks like a row below a header; {advice}");
            self.raise(Doubt::Table, sink, message);
        }
    }
}
