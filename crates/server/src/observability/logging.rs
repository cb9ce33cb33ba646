//! Logging to stderr, as text or as JSON.

use std::io::{self, Write};

use tracing_subscriber::EnvFilter;

use crate::config::{Config, LogFormat};

/// Default levels for libraries whose messages do not help operators. Ferry logs their errors
/// itself.
const LIBRARY_LEVELS: &str = "openraft=error,hyper=warn,h2=warn";

/// Starts logging, unless the process has already done so.
///
/// # Errors
/// The filter in the setting `log` is invalid.
pub(crate) fn start(config: &Config) -> Result<(), String> {
    let filter = EnvFilter::try_new(format!("{LIBRARY_LEVELS},{}", config.log))
        .map_err(|error| format!("log: {:?} is not a valid filter: {error}", config.log))?;
    let format = config.log_format;
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || Escaping { format, to: io::stderr() })
        // If writing to stderr fails, reporting that on stderr would panic.
        .log_internal_errors(false);
    // Tests run several nodes in a process. The first one sets the subscriber.
    let _ = match format {
        LogFormat::Text => subscriber.with_ansi(false).try_init(),
        LogFormat::Json => subscriber.json().flatten_event(true).try_init(),
    };
    Ok(())
}

/// Escapes control characters, so that text from a client can neither add a line to the log nor
/// control a terminal. Each write must be a whole record, as it is in `tracing_subscriber`.
struct Escaping<W> {
    format: LogFormat,
    to: W,
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(record);
        let line = text.trim_end_matches('\n');
        let line = match self.format {
            LogFormat::Text => ferry_api::escape_line(line),
            LogFormat::Json => ferry_api::escape_json(line),
        };
        self.to.write_all(format!("{line}\n").as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_one_line_without_control_characters() {
        for (format, record, expected) in [
            (LogFormat::Text, "WARN a\nINFO \u{1b}é\u{202e}\n", r"WARN a\nINFO \u{1b}é\u{202e}"),
            (LogFormat::Json, "{\"a\":\"\u{9b}é\u{202e}\"}\n", r#"{"a":"\u009bé\u202e"}"#),
        ] {
            let mut log = Escaping { format, to: Vec::new() };
            log.write_all(record.as_bytes()).expect("a vector takes all bytes");
            assert_eq!(String::from_utf8_lossy(&log.to), format!("{expected}\n"));
        }
    }
}
