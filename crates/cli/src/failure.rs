use std::error::Error as _;
use std::io;
use std::time::Duration;

use ferry_api::{Code, escape_line, escape_lines};
use ferry_client::{Cause, Error};

/// Replaces the message of the node, which describes the HTTP header.
const NO_API_KEY: &str = "the cluster needs a valid API key; set FERRY_API_KEY_FILE or use \
                          --api-key-file, and check that the key belongs to this cluster, was not \
                          deleted and has not expired";

/// Reason why a command failed. Determines the message on stderr and the exit code.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The cluster rejected the request or did not respond.
    Client(Box<Error>),
    Message(String),
    /// A write was abandoned, and may or may not be applied.
    OutcomeUnknown(&'static str),
    /// The program that reads stdout has closed the pipe. Not an error: it needs no more output.
    BrokenPipe,
}

/// Exit code if a write may or may not have been applied.
pub(crate) const OUTCOME_UNKNOWN: u8 = 3;
/// Pause between attempts to reach the cluster.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Repeats an operation until a node can be reached. Reports the first failure.
pub(crate) async fn until_reachable<T>(
    operation: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut is_reported = false;
    loop {
        match operation().await {
            Err(failure) if failure.unreachable().is_some() => {
                if !is_reported {
                    eprintln!("ferry: {}; retrying", failure.line().unwrap_or_default());
                }
                is_reported = true;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

impl Failure {
    /// `message` begins with a lower-case letter and has no full stop.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self::Message(message.into())
    }

    /// Returns the cause if no node could be reached, so that nothing was sent.
    fn unreachable(&self) -> Option<&Cause> {
        match self {
            Self::Client(error) => match &**error {
                Error::NotWritten { cause: cause @ Cause::Unreachable { .. } }
                | Error::Unanswered { cause: cause @ Cause::Unreachable { .. } } => Some(cause),
                Error::NotWritten { .. }
                | Error::Unanswered { .. }
                | Error::Refused(_)
                | Error::Unknown { .. }
                | Error::Invalid(_) => None,
            },
            Self::Message(_) | Self::OutcomeUnknown(_) | Self::BrokenPipe => None,
        }
    }

    /// Adds to the message that all `servers` were tried, if there are several and none responded.
    pub(crate) fn with_servers(self, servers: &[String]) -> Self {
        match self.unreachable() {
            Some(Cause::Unreachable { url, message }) if servers.len() > 1 => {
                let (count, advice) = (servers.len(), advice(url));
                Self::new(format!(
                    "cannot reach any of the {count} nodes ({url}: {message}); {advice}"
                ))
            }
            Some(_) | None => self,
        }
    }

    /// Returns the message as one line, including the causes; `None` if there is nothing to report.
    /// Control characters are escaped, because a message can quote the text of users.
    pub(crate) fn line(&self) -> Option<String> {
        let line = self.unescaped_line()?;
        // Some messages of this program list several problems, one on each line.
        let escape = if matches!(self, Self::Message(_)) { escape_lines } else { escape_line };
        Some(escape(&line).into_owned())
    }

    fn unescaped_line(&self) -> Option<String> {
        if let Some(cause @ Cause::Unreachable { url, .. }) = self.unreachable() {
            return Some(format!("{cause}; {}", advice(url)));
        }
        match self {
            Self::Client(error) => {
                if matches!(&**error, Error::Refused(problem) if problem.code == Code::Unauthorized)
                {
                    return Some(NO_API_KEY.to_owned());
                }
                let mut line = error.to_string();
                let mut source = error.source();
                while let Some(cause) = source {
                    line = format!("{line}: {cause}");
                    source = cause.source();
                }
                if matches!(error.last_failure(), Some(Cause::UnknownAuthority { .. })) {
                    line += "; set FERRY_AUTHORITY or --authority to the authority of the cluster";
                }
                if let Error::Unanswered { cause: Cause::Problem { problem, .. } } = &**error
                    && problem.code == Code::NoLeader
                {
                    line += "; to read the state of one node meanwhile, use --stale";
                }
                Some(line)
            }
            Self::Message(message) => Some(message.clone()),
            Self::OutcomeUnknown(message) => Some((*message).to_owned()),
            Self::BrokenPipe => None,
        }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Client(error) => match **error {
                Error::Unknown { .. } => OUTCOME_UNKNOWN,
                Error::Refused(_)
                | Error::Unanswered { .. }
                | Error::NotWritten { .. }
                | Error::Invalid(_) => 1,
            },
            Self::Message(_) => 1,
            Self::OutcomeUnknown(_) => OUTCOME_UNKNOWN,
            Self::BrokenPipe => 0,
        }
    }
}

/// Returns what to do if a node cannot be reached.
fn advice(url: &str) -> &'static str {
    match ["//127.0.0.1", "//localhost"].iter().any(|host| url.contains(host)) {
        true => "start a local cluster with `ferry dev`",
        false => "check that the cluster runs, and that --server is correct",
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Client(Box::new(error))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::BrokenPipe;
        }
        Self::Message(format!("cannot write to stdout: {error}"))
    }
}
