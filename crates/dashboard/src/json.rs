//! Keeps the JSON of users as text. Parsing it would round numbers and reorder fields.

use std::collections::BTreeMap;
use std::fmt;

use ferry_api::{Envelope, escape_json};
use minijinja::Value;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Size above which JSON is not indented. Indentation can make deeply nested JSON 60 times as large.
const INDENTED_BYTES_MAX: usize = 64 << 10;
/// Number of characters of a payload in a table.
const START_LENGTH: usize = 120;

/// Parses a response of the API. Payloads, results and progress become strings with their JSON.
pub(crate) fn parse(response: &[u8]) -> serde_json::Result<Value> {
    Field("").deserialize(&mut serde_json::Deserializer::from_slice(response))
}

/// Puts each item on its own line. Changes only the white space between the tokens.
pub(crate) fn indented(json: &str) -> String {
    if let Some(envelope) = Envelope::of_json(json.as_bytes()) {
        return envelope.to_string();
    } else if json.len() > INDENTED_BYTES_MAX {
        return escape_json(json).into_owned();
    }
    let (mut text, mut depth, mut previous) = (String::new(), 0_usize, ' ');
    for (character, is_structure) in compact(json) {
        let is_end = is_structure && matches!(character, '}' | ']');
        let follows_start = matches!(previous, '{' | '[');
        depth = (depth + usize::from(follows_start)).saturating_sub(usize::from(is_end));
        if previous == ',' || follows_start != is_end {
            text.push('\n');
            text.extend(std::iter::repeat_n("  ", depth));
        } else if previous == ':' {
            text.push(' ');
        }
        text.push(character);
        previous = if is_structure { character } else { ' ' };
    }
    escape_json(&text).into_owned()
}

/// Returns the beginning of JSON on one line. The arguments of a Python function look like its call.
pub(crate) fn start(json: &str) -> String {
    let call = as_call(json);
    beginning(call.as_deref().unwrap_or(json))
}

/// Returns the beginning of any JSON on one line.
pub(crate) fn beginning(json: &str) -> String {
    if let Some(envelope) = Envelope::of_json(json.as_bytes()) {
        return envelope.to_string();
    }
    let mut characters = compact(json).map(|(character, _)| character);
    let mut text: String = characters.by_ref().take(START_LENGTH).collect();
    text.extend(characters.next().map(|_| '…'));
    escape_json(&text).into_owned()
}

fn as_call(json: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Call<'a> {
        #[serde(borrow)]
        args: Vec<&'a RawValue>,
        kwargs: BTreeMap<String, &'a RawValue>,
    }
    let is_short = json.len() <= INDENTED_BYTES_MAX;
    let call = Some(json).filter(|json| is_short && json.starts_with(r#"{"args":"#))?;
    let Call { args, kwargs } = serde_json::from_str(call).ok()?;
    let named = kwargs.iter().map(|(name, value)| format!("{}={value}", name.escape_debug()));
    let arguments: Vec<_> = args.iter().map(ToString::to_string).chain(named).collect();
    Some(format!("({})", arguments.join(",")))
}

/// Returns the characters without the white space between tokens, and true for those outside strings.
fn compact(json: &str) -> impl Iterator<Item = (char, bool)> {
    let (mut is_in_string, mut is_escaped) = (false, false);
    json.chars().filter_map(move |character| {
        let is_structure = !is_in_string;
        if character == '"' && !is_escaped {
            is_in_string = !is_in_string;
        }
        is_escaped = character == '\\' && !is_escaped;
        (!is_structure || !character.is_ascii_whitespace()).then_some((character, is_structure))
    })
}

/// Reads the value of the field with this name.
#[derive(Clone, Copy)]
struct Field<'a>(&'a str);

impl Field<'_> {
    fn has_json_of_users_in(self, name: &str) -> bool {
        match self.0 {
            // Users choose the names in these objects.
            "labels" | "selector" | "resources" => false,
            "report" => name == "progress",
            _ => name == "payload" || name == "result",
        }
    }
}

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::from(()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = items.next_element_seed(self)? {
            values.push(value);
        }
        Ok(values.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Vec::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = match self.has_json_of_users_in(&name) {
                true => map.next_value::<&RawValue>()?.get().into(),
                false => map.next_value_seed(Field(&name))?,
            };
            fields.push((name, value));
        }
        Ok(Value::from_pairs(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAYLOAD: &str = r#"{"z" : [25000000000000000001,1.10, 1e400],"a":{},"s":"{ \\\" ,\\"}"#;

    #[test]
    fn arguments_look_like_a_call() {
        assert_eq!(
            start(r#"{"args":[1.10, "a b"],"kwargs":{"to":1e400}}"#),
            r#"(1.10,"a b",to=1e400)"#
        );
        assert_eq!(start(r#"{"args":[1]}"#), r#"{"args":[1]}"#);
    }

    #[test]
    fn the_json_of_users_stays_text() {
        let task = format!(
            r#"{{"payload":{PAYLOAD},"labels":{{"result":"a"}},"report":{{"progress":1.0}},"progress":2}}"#
        );
        let task = parse(task.as_bytes()).expect("the JSON is valid");
        let at = |path: &[&str]| {
            path.iter().fold(task.clone(), |value, name| value.get_attr(name).unwrap_or_default())
        };
        assert_eq!(at(&["payload"]), Value::from(PAYLOAD));
        assert_eq!(at(&["report", "progress"]), Value::from("1.0"));
        assert_eq!((at(&["labels", "result"]), at(&["progress"])), ("a".into(), 2.into()));
    }

    #[test]
    fn indentation_keeps_all_tokens() {
        let lines = [
            "{",
            r#"  "z": ["#,
            "    25000000000000000001,",
            "    1.10,",
            "    1e400",
            "  ],",
            r#"  "a": {},"#,
            r#"  "s": "{ \\\" ,\\""#,
            "}",
        ];
        assert_eq!(indented(PAYLOAD), lines.join("\n"));
        let large = format!("[{}1]", "1,".repeat(INDENTED_BYTES_MAX));
        assert_eq!(indented(&large), large);
    }

    #[test]
    fn the_start_is_short_and_has_no_control_characters() {
        assert_eq!(start("[\n 1.10, \"a \u{202e}\" ]"), r#"[1.10,"a \u202e"]"#);
        assert_eq!(start(&"1".repeat(500)), format!("{}…", "1".repeat(START_LENGTH)));
    }
}
