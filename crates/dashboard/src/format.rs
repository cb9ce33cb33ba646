//! Formats numbers, times and errors for people.

use base64::prelude::{BASE64_STANDARD, Engine};
use ferry_types::values::{Frequency, format_duration, format_size};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters that stay as they are in a part of a URL.
const UNRESERVED: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Maximum number of characters of an error in a table.
const ERROR_LENGTH_MAX: usize = 200;

/// Encodes a text for a path segment, a query or a cookie.
pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, &UNRESERVED).to_string()
}

/// Returns a binary payload as text, if it is one.
pub(crate) fn decoded(base64: &str) -> Option<String> {
    let text = String::from_utf8(BASE64_STANDARD.decode(base64).ok()?).ok()?;
    text.chars().all(|it| !it.is_control() || it.is_ascii_whitespace()).then_some(text)
}

/// Separates groups of three digits.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with at most two significant decimals.
pub fn decimal(number: f64) -> String {
    match number.abs() {
        _ if number.fract() == 0.0 => count(number as u64),
        ..0.01 => "< 0.01".into(),
        ..1.0 => format!("{number:.2}"),
        ..100.0 => format!("{number:.1}"),
        _ => count(number.round() as u64),
    }
}

pub(crate) fn bytes(number: u64) -> String {
    match number {
        0..1_024 => format!("{number} B"),
        1_024..1_048_576 => format!("{} KiB", decimal(number as f64 / 1_024.0)),
        1_048_576..1_073_741_824 => format!("{} MiB", decimal(number as f64 / 1_048_576.0)),
        _ => format!("{} GiB", decimal(number as f64 / 1_073_741_824.0)),
    }
}

/// Formats a duration in its largest unit that divides it well enough to read.
pub fn duration(millis: u64) -> String {
    let seconds = millis / 1_000;
    let rounded = |unit: u64| (seconds + unit / 2) / unit;
    match seconds {
        0 => format!("{millis} ms"),
        1..10 if !millis.is_multiple_of(1_000) => format!("{:.1} s", millis as f64 / 1_000.0),
        1..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", rounded(3_600)),
        _ => format!("{} d", rounded(86_400)),
    }
}

/// Formats a duration so that a form reads the same.
pub(crate) fn exact_duration(millis: u64) -> String {
    format_duration(millis)
}

/// Formats a size so that a form reads the same.
pub(crate) fn exact_size(bytes: u64) -> String {
    format_size(bytes)
}

/// Formats a rate limit so that a form reads the same.
pub(crate) fn exact_rate(per_second: f64) -> String {
    Frequency::from_per_second(per_second).map(|rate| rate.to_string()).unwrap_or_default()
}

/// Returns the time between now and a time in RFC 3339, as in `3 min ago` or `in 5 s`.
pub(crate) fn relative(time: &str) -> String {
    let Ok(time) = time.parse::<Timestamp>() else { return String::new() };
    let age = Timestamp::now().as_millisecond() - time.as_millisecond();
    // Smaller units would change with every update of the page.
    let length = duration(age.unsigned_abs() / 1_000 * 1_000);
    match age {
        ..=-1_000 => format!("in {length}"),
        1_000.. => format!("{length} ago"),
        _ => "now".into(),
    }
}

/// Returns the milliseconds since a time in RFC 3339.
pub(crate) fn age(time: &str) -> u64 {
    let Ok(time) = time.parse::<Timestamp>() else { return 0 };
    let age = Timestamp::now().as_millisecond() - time.as_millisecond();
    u64::try_from(age).unwrap_or_default()
}

/// Returns the time since a time in RFC 3339.
pub(crate) fn since(time: &str) -> String {
    duration(age(time))
}

/// Shows a time in RFC 3339 on the clock of its offset, as in `Mon 1 Feb 2027, 09:00:00 +01:00`.
pub(crate) fn local_time(time: &str) -> String {
    let Some((local, offset)) = time.split_at_checked("2027-02-01T09:00:00".len()) else {
        return time.into();
    };
    let local = local.parse::<jiff::civil::DateTime>();
    local.map_or(time.into(), |local| format!("{} {offset}", local.strftime("%a %-d %b %Y, %T")))
}

/// Returns the hours and minutes of a time in UTC.
pub(crate) fn clock(time: Timestamp) -> String {
    time.strftime("%H:%M").to_string()
}

/// Returns the time between two times in RFC 3339.
pub(crate) fn until(start: &str, end: &str) -> String {
    let (Ok(start), Ok(end)) = (start.parse::<Timestamp>(), end.parse::<Timestamp>()) else {
        return String::new();
    };
    duration(u64::try_from(end.as_millisecond() - start.as_millisecond()).unwrap_or_default())
}

/// Quotes a text for a shell.
pub(crate) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns the line that describes an error, shortened.
pub(crate) fn error_line(error: &str) -> String {
    ferry_api::error_summary(error).chars().take(ERROR_LENGTH_MAX).collect()
}

/// Writes a message of the API as a sentence, with quotation marks around its names.
pub(crate) fn sentence(message: &str) -> String {
    let mut marks = ['“', '”'].into_iter().cycle();
    let mut letters =
        message.chars().map(|it| if it == '`' { marks.next().unwrap_or(it) } else { it });
    let first = letters.next().map(|it| it.to_ascii_uppercase());
    first.into_iter().chain(letters).chain((!message.ends_with('.')).then_some('.')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_easy_to_read() {
        assert_eq!(["0", "999", "1,000", "1,234,567"], [0, 999, 1_000, 1_234_567].map(count));
        assert_eq!(
            ["0", "< 0.01", "0.25", "9.5", "1,234"],
            [0.0, 0.001, 0.25, 9.5, 1234.4].map(decimal)
        );
        assert_eq!(
            ["5 ms", "1.5 s", "90 s", "10 min", "3 h", "5 d"],
            [5, 1_500, 90_000, 600_000, 10_800_000, 432_000_000].map(duration)
        );
    }

    #[test]
    fn errors_and_commands_fit_on_a_line() {
        let exception = r#"{"exception": "app.mail:Bounced", "message": "no mailbox"}"#;
        assert_eq!(
            error_line(&format!("Bounced: no mailbox\n{exception}\n")),
            "Bounced: no mailbox"
        );
        assert_eq!(error_line(&"x".repeat(900)).len(), ERROR_LENGTH_MAX);
        assert_eq!(quote("it's"), r"'it'\''s'");
    }
}
