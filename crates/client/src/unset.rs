//! Tolerates the key in which Python names the unset fields of a model.

use serde::de::DeserializeOwned;

const NOTE: &str = r#""$ferry:unset":"#;

/// Parses an input or a result. A type that accepts the notes keeps them, and can pass them on.
pub(crate) fn parse_value<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    match serde_json::from_str(json) {
        Err(_) if json.contains(NOTE) => parse_without_notes(json),
        parsed => parsed,
    }
}

/// Works on the text, which keeps all digits and the order of keys.
fn parse_without_notes<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    let mut plain = String::new();
    let mut copied = 0;
    for (start, _) in json.match_indices(NOTE) {
        let before = json[copied..start].trim_end();
        let value = &json[start + NOTE.len()..];
        let mut names = serde_json::Deserializer::from_str(value).into_iter::<Vec<String>>();
        if !before.ends_with([',', '{']) || !matches!(names.next(), Some(Ok(_))) {
            continue;
        }
        let after = value[names.byte_offset()..].trim_start();
        let (before, after) = match after.strip_prefix(',') {
            Some(after) => (before, after),
            None => (before.trim_end_matches(','), after),
        };
        plain.push_str(before);
        copied = json.len() - after.len();
    }
    plain.push_str(&json[copied..]);
    serde_json::from_str(&plain)
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    fn plain(json: &str) -> String {
        super::parse_without_notes::<Box<RawValue>>(json).expect("it is JSON").to_string()
    }

    #[test]
    fn only_a_type_that_rejects_a_note_loses_it() {
        let json = r#"{"a":1,"$ferry:unset":["a"]}"#;
        let strict: std::collections::BTreeMap<String, u8> = super::parse_value(json).expect(json);
        assert_eq!(strict, [("a".to_owned(), 1)].into());
        assert_eq!(super::parse_value::<Box<RawValue>>(json).expect(json).get(), json);
    }

    #[test]
    fn only_notes_are_removed() {
        let nested = r#"{"b":{"$ferry:unset":["]"]},"a":1.10,"$ferry:unset":["a","b"]}"#;
        assert_eq!(plain(nested), r#"{"b":{},"a":1.10}"#);
        assert_eq!(plain(r#"{ "$ferry:unset": ["a"] ,"a":1}"#), r#"{"a":1}"#);
        for other in [r#"{"\"$ferry:unset":[]}"#, r#"{"$ferry:unset":1}"#, r#"["$ferry:unset"]"#] {
            assert_eq!(plain(other), other);
        }
    }
}
