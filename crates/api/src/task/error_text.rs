//! Formats the errors of tasks for people.
//!
//! The last line of an error from a Python worker is JSON that describes the exception. Workers of
//! the releases `0da5c6b0` and `28d0caf3` keep the traceback in that JSON. Later ones write it as
//! text before the JSON.

use serde::Deserialize;

use crate::{Envelope, escape_lines};

const TRACEBACK: &str = "Traceback (most recent call last):";

/// The last line of an error from a Python worker.
#[derive(Deserialize)]
struct Trailer {
    /// Module and name of the class: `builtins:ValueError`.
    exception: String,
    message: Option<String>,
    traceback: Option<String>,
}

/// Returns an error as lines of text, without the JSON that Python workers add for programs.
/// Characters that control a terminal or the direction of text are escaped.
pub fn error_text(error: &str) -> String {
    let error = error.trim_end();
    let (before, last) = error.rsplit_once('\n').unwrap_or(("", error));
    let before = before.trim_end();
    if let Some(envelope) = Envelope::of_line(last) {
        return escape(format!("{before}\n{envelope}").trim_start());
    }
    let trailer = last.starts_with(r#"{"exception":"#).then(|| serde_json::from_str(last).ok());
    match trailer.flatten() {
        Some(Trailer { exception, message: Some(message), traceback })
            if !before.contains('\n') && (before.is_empty() || traceback.is_some()) =>
        {
            escape(&exception_text(&exception, &message, &traceback.unwrap_or_default()))
        }
        Some(_) if !before.is_empty() => escape(before),
        Some(_) | None => escape(error),
    }
}

/// Returns the line of [`error_text`] that describes an error. This is the first line, or the last
/// one if the error begins with a Python traceback.
pub fn error_summary(error: &str) -> String {
    let text = error_text(error);
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let line = if first.ends_with(TRACEBACK) { lines.next_back().unwrap_or(first) } else { first };
    line.replace('\t', " ")
}

/// Formats an exception whose traceback is in the JSON: a summary, then what Python would print.
fn exception_text(class: &str, message: &str, frames: &str) -> String {
    let name = class.rsplit(':').next().unwrap_or(class);
    let exception = if message.is_empty() { name.to_owned() } else { format!("{name}: {message}") };
    let summary = exception.split_whitespace().collect::<Vec<_>>().join(" ");
    match frames.trim_end() {
        "" if summary == exception => summary,
        "" => format!("{summary}\n{exception}"),
        frames => format!("{summary}\n{TRACEBACK}\n{frames}\n{exception}"),
    }
}

fn escape(text: &str) -> String {
    escape_lines(&text.replace("\r\n", "\n")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Bounced: no mailbox\nTraceback (most recent call last):\n  \
                        File \"mail.py\", line 3, in send\nBounced: no mailbox";

    #[test]
    fn all_forms_of_python_errors_show_the_same_traceback() {
        let trailer = r#"{"exception":"app:Bounced","args":["no mailbox"]}"#;
        let json = r#"{"exception": "app:Bounced", "args": [], "message": "no mailbox", "traceback": "  File \"mail.py\", line 3, in send\n"}"#;
        for error in [
            format!("{TEXT}\n{trailer}"),
            format!("{TEXT}\n{trailer}\n"),
            format!("Bounced: no mailbox\n{json}"),
            format!("\n{json}"),
            json.to_owned(),
        ] {
            assert_eq!(error_text(&error), TEXT, "{error}");
            assert_eq!(error_summary(&error), "Bounced: no mailbox", "{error}");
        }
        assert_eq!(error_text(&format!("Bounced\n{trailer}")), "Bounced");
    }

    #[test]
    fn other_json_stays() {
        for error in
            [r#"{"exception":"Timeout"}"#, "failed\n{\"status\":5}", "a\n{\"exception\": cut"]
        {
            assert_eq!(error_text(error), error);
        }
    }

    #[test]
    fn the_summary_is_the_line_that_describes_the_error() {
        for (error, expected) in [
            ("\nError: no mailbox\n    at async file:///mail.js:3:1", "Error: no mailbox"),
            ("Traceback (most recent call last):\n  File x\nKeyError: 'to'\n\n", "KeyError: 'to'"),
            (r#"{"exception":"app:Bounced","message":"no\nmailbox"}"#, "Bounced: no mailbox"),
            ("", ""),
        ] {
            assert_eq!(error_summary(error), expected);
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        let text = error_text("\u{1b}[2J\u{9b}é\u{202e}\rx\r\n\ty");
        assert_eq!(text, "\\u{1b}[2J\\u{9b}é\\u{202e}\\rx\n\ty");
        assert_eq!(error_text(r#"{"exception":"a:B","message":"\u001b"}"#), r"B: \u{1b}");
    }
}
