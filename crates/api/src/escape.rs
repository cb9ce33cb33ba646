//! Makes the text of users safe to show.
//!
//! Some characters control a terminal, begin a new line or reverse the text after them. They are
//! written as escapes: C0 and C1 controls, DEL, line and paragraph separators, and the embeddings,
//! overrides and isolates of direction. Letters of all scripts and emoji sequences stay.

use std::borrow::Cow;

/// Returns a text as one line, with escapes such as `\n` and `\u{1b}` for control characters.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    replace(text, is_control, |character| character.escape_default().collect())
}

/// Escapes a text like [`escape_line`], but keeps its line feeds and tabs.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    let is_escaped = |character| is_control(character) && !matches!(character, '\n' | '\t');
    replace(text, is_escaped, |character| character.escape_default().collect())
}

/// Writes the control characters in the strings of valid JSON as `\uXXXX`, which keeps its value.
/// White space between the tokens stays.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    // JSON allows no character below the space in a string.
    let is_escaped = |character| character > ' ' && is_control(character);
    replace(json, is_escaped, |character| format!("\\u{:04x}", u32::from(character)))
}

fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn replace(
    text: &str,
    is_escaped: impl Fn(char) -> bool,
    escape: impl Fn(char) -> String,
) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_escaped(character) {
            true => escaped.push_str(&escape(character)),
            false => escaped.push(character),
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTROLS: &str = "\0\t\n\r\u{1b}\u{7f}\u{85}\u{9b}\u{2028}\u{2029}\u{202e}\u{2066}";

    #[test]
    fn control_characters_become_visible() {
        let rest = r"\r\u{1b}\u{7f}\u{85}\u{9b}\u{2028}\u{2029}\u{202e}\u{2066}";
        assert_eq!(escape_line(CONTROLS), format!(r"\u{{0}}\t\n{rest}"));
        assert_eq!(escape_lines(CONTROLS), format!("\\u{{0}}\t\n{rest}"));
    }

    #[test]
    fn ordinary_text_stays() {
        let text =
            "é \"C:\\new\" 日本語 שלום\u{200f} می\u{200c}شود 👩\u{200d}💻 ❤\u{fe0f} 1\u{202f}000";
        assert_eq!(escape_line(text), text);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text = format!("\\{CONTROLS}\\\u{9b}");
        let json = serde_json::to_string(&text).expect("a string is JSON");
        let escaped = escape_json(&json);
        assert!(!escaped.contains(is_control), "{escaped:?}");
        assert_eq!(serde_json::from_str::<String>(&escaped).expect("JSON"), text);
        assert_eq!(escape_json("[\n\t1]"), "[\n\t1]");
    }
}
