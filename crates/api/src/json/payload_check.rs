//! Checks payloads more strictly than serde_json, which copies them without decoding them.

use memchr::memchr2;

/// Maximum nesting of arrays and objects.
const DEPTH_MAX: usize = 64;

/// An error and the position of the byte that causes it.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PayloadError {
    /// The position of the byte.
    pub position: usize,
    /// The rule that the JSON breaks.
    pub message: String,
}

/// Rejects nesting of more than 64 levels, and strings with unpaired surrogates, which many JSON
/// parsers do not accept. The input need not be valid JSON.
///
/// # Errors
/// The first place that breaks one of the rules.
pub fn check(text: &[u8]) -> Result<(), PayloadError> {
    check_up_to(text, DEPTH_MAX)
}

/// Checks JSON as a node would, but with a lower limit, which leaves levels for a request around it.
///
/// # Errors
/// The JSON is nested too deeply, or has an unpaired surrogate.
pub fn check_json(json: &str, depth_max: usize) -> Result<(), String> {
    check_up_to(json.as_bytes(), depth_max).map_err(|error| error.message)
}

fn check_up_to(text: &[u8], depth_max: usize) -> Result<(), PayloadError> {
    let (mut position, mut depth) = (0, 0_usize);
    while position < text.len() {
        match text[position] {
            b'"' => {
                position = check_string(text, position)?;
                continue;
            }
            b'[' | b'{' => {
                depth += 1;
                if depth > depth_max {
                    let message = format!("more than {depth_max} levels of nesting");
                    return Err(PayloadError { position, message });
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        position += 1;
    }
    Ok(())
}

/// Returns the position after the string that begins at `start`.
fn check_string(text: &[u8], start: usize) -> Result<usize, PayloadError> {
    let mut position = start + 1;
    while let Some(skipped) = text.get(position..).and_then(|rest| memchr2(b'"', b'\\', rest)) {
        position += skipped;
        if text[position] == b'"' {
            return Ok(position + 1);
        }
        let Some(unit) = escaped_unit(text, position) else {
            position += 2;
            continue;
        };
        let is_pair = is_high(unit) && escaped_unit(text, position + 6).is_some_and(is_low);
        if (is_high(unit) && !is_pair) || is_low(unit) {
            return Err(PayloadError { position, message: "unpaired surrogate".into() });
        }
        position += if is_pair { 12 } else { 6 };
    }
    Ok(text.len())
}

fn is_high(unit: u16) -> bool {
    (0xd800..0xdc00).contains(&unit)
}

fn is_low(unit: u16) -> bool {
    (0xdc00..0xe000).contains(&unit)
}

/// Returns the UTF-16 code unit of the `\uXXXX` at `position`.
fn escaped_unit(text: &[u8], position: usize) -> Option<u16> {
    let digits = text.get(position..position + 6)?.strip_prefix(b"\\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_is_limited_and_brackets_in_strings_do_not_count() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert_eq!(check(nested(64).as_bytes()), Ok(()));
        let error = PayloadError { position: 64, message: "more than 64 levels of nesting".into() };
        assert_eq!(check(nested(65).as_bytes()), Err(error));
        assert_eq!(check(format!("\"{}\\\"{}\"", "[".repeat(65), "{").as_bytes()), Ok(()));
    }

    #[test]
    fn unpaired_surrogates_are_rejected() {
        assert_eq!(check(br#""\ud83d\ude00 \\ud800""#), Ok(()));
        for text in [r#""\ud83d""#, r#""\ude00""#, r#""\ud83d\ud83d""#, r#""\ud83dx""#] {
            assert!(check(text.as_bytes()).is_err(), "{text} was accepted");
        }
    }
}
