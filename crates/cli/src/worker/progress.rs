use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{IsTerminal, Write};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ferry_api::{SettledItem, TaskDocument, TaskState, error_summary};
use ferry_client::worker::{Event, Outcome};
use ferry_types::{LeaseId, QueueName};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::failure::Failure;
use crate::output::{self, Output};

/// Maximum number of lines per second about tasks with the same outcome.
const LINES_PER_SECOND_MAX: u64 = 10;
/// Maximum number of characters of a result that a line shows.
const RESULT_CHARACTERS_MAX: usize = 60;

/// Reports the events of a worker: messages and a progress bar on stderr, JSON on stdout.
pub(crate) struct Progress {
    output: Output,
    is_quiet: bool,
    /// True for a terminal. Results may be confidential, so they stay out of log files.
    shows_results: bool,
    bar: ProgressBar,
    counts: Mutex<Counts>,
    /// The last failed request. The same failure is reported again only after a task has started.
    last_failure: Mutex<String>,
}

/// Tasks by outcome. A task counts once the cluster has confirmed its settlement, or once its lease
/// is lost.
#[derive(Default)]
struct Counts {
    done: u64,
    failed: u64,
    /// Leases whose settlement is not confirmed yet. If the command succeeded, the value is the
    /// line to print after the confirmation.
    unconfirmed: BTreeMap<LeaseId, Option<String>>,
    /// Numbers of lines in the current second, including those that were left out.
    done_lines: u64,
    failed_lines: u64,
    released_lines: u64,
    /// The last line about a declined task. An outage would repeat it after each pause.
    last_decline: String,
}

/// A line of `--json` output about a finished command. The response to its settlement is printed as
/// a separate line.
#[derive(Serialize)]
struct Finished<'a> {
    task: String,
    queue: &'a str,
    attempt: u32,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

impl Progress {
    pub(crate) fn new(output: Output, is_quiet: bool) -> Self {
        let bar = ProgressBar::hidden();
        let style = ProgressStyle::with_template("{spinner} {msg}, {per_sec}");
        bar.set_style(style.expect("the template is valid"));

        let progress = Self {
            output,
            is_quiet,
            shows_results: !is_quiet && std::io::stderr().is_terminal(),
            bar,
            counts: Mutex::default(),
            last_failure: Mutex::default(),
        };
        progress.count(|_| {});
        progress
    }

    /// Says which queues the worker serves, and where the results are.
    pub(crate) fn start(&self, queues: &[QueueName], concurrency: u64) {
        if !self.is_quiet {
            // Nothing is drawn if stderr is not a terminal.
            self.bar.set_draw_target(ProgressDrawTarget::stderr_with_hz(10));
            self.bar.reset_elapsed();
            self.bar.enable_steady_tick(Duration::from_millis(100));
            let queues = queues.iter().map(QueueName::as_str).collect::<Vec<_>>().join(", ");
            let tasks = output::tasks(concurrency);
            self.message(&format!(
                "serving {queues}, {tasks} at a time; see results with `ferry tasks show ID`"
            ));
        }
    }

    pub(crate) fn handle(&self, event: &Event<'_>) {
        match event {
            Event::Started(_) => self.last_failure().clear(),
            Event::Handled(task, Outcome::Done(ack)) => {
                self.print(task, "done", None);
                let line = match ack.result.as_deref().filter(|_| self.shows_results) {
                    Some(result) => format!("{} done: {}", task.id, beginning(result)),
                    None => format!("{} done", task.id),
                };
                self.await_confirmation(task, Some(line));
            }
            Event::Handled(task, Outcome::Failed(nack)) if nack.decline_ms.is_some() => {
                let Some(error) = nack.error.as_deref() else { return };
                let line = format!("{} declined: {}", task.id, error_summary(error));
                if std::mem::replace(&mut self.counts().last_decline, line.clone()) != line {
                    self.limited_message(|counts| &mut counts.released_lines, &line);
                }
                self.print(task, "declined", Some(error));
            }
            Event::Handled(task, Outcome::Failed(nack)) => {
                let error = nack.error.as_deref().unwrap_or_default();
                let again = match task.attempt {
                    0 | 1 => String::new(),
                    attempt => format!(" (attempt {attempt})"),
                };
                let line = format!("{} failed{again}: {}", task.id, error_summary(error));
                self.limited_message(|counts| &mut counts.failed_lines, &line);
                self.print(task, "failed", Some(error));
                self.await_confirmation(task, None);
            }
            Event::Handled(task, Outcome::Released) => {
                self.limited_message(
                    |counts| &mut counts.released_lines,
                    &format!("released {}", task.id),
                );
            }
            Event::Settled(item) => self.settled(item),
            Event::LeaseLost(task) => {
                let id = task.id;
                self.message(&format!(
                    "{id} stopped: it was cancelled, or its lease or time limit ended"
                ));
                self.print(task, "lost", None);
                self.count(|counts| counts.failed += 1);
            }
            Event::Retrying(error) => {
                let line = Failure::from((*error).clone()).line().unwrap_or_default();
                let mut last = self.last_failure();
                if *last != line {
                    self.message(&format!("{line}; retrying"));
                    *last = line;
                }
            }
            Event::NameConflict(name) => {
                self.message(&format!(
                    "the connection of worker {name} keeps closing; another process may use the \
                     same name: set a unique name with --worker"
                ));
            }
        }
    }

    /// Prints the number of tasks whose lines were left out, once per second.
    pub(crate) async fn summarize(&self) -> Infallible {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.end_second();
        }
    }

    /// Stops the progress bar and prints a summary.
    pub(crate) fn finish(&self) {
        self.end_second();
        self.bar.finish_and_clear();
        let Counts { done, failed, unconfirmed, .. } = &*self.counts();
        self.line(&format!("{done} done, {failed} failed"));
        if !unconfirmed.is_empty() {
            let tasks = output::tasks(unconfirmed.len() as u64);
            self.line(&format!(
                "{tasks} finished without confirmation by the cluster and may run again"
            ));
        }
    }

    fn end_second(&self) {
        let mut counts = self.counts();
        let done = std::mem::take(&mut counts.done_lines);
        let failed = std::mem::take(&mut counts.failed_lines);
        let released = std::mem::take(&mut counts.released_lines);
        for (lines, outcome) in [(done, "done"), (failed, "failed"), (released, "released")] {
            if lines > LINES_PER_SECOND_MAX {
                self.message(&format!("{} more {outcome}", lines - LINES_PER_SECOND_MAX));
            }
        }
    }

    fn await_confirmation(&self, task: &TaskDocument, line: Option<String>) {
        self.counts().unconfirmed.extend(task.lease.as_ref().map(|lease| (lease.id, line)));
    }

    fn settled(&self, item: &SettledItem) {
        if self.output.json {
            self.document(item);
        }
        if let Some(detail) = item.code.and(item.detail.as_ref()) {
            self.message(&format!("cannot settle lease {}: {detail}", item.lease));
        }
        let Some(line) = self.counts().unconfirmed.remove(&item.lease) else {
            // A decline after its time limit is an attempt, and can be the last.
            return self.count(|counts| {
                counts.failed += u64::from(
                    item.code.is_none()
                        && item.state == Some(TaskState::Dead)
                        && !counts.last_decline.is_empty(),
                )
            });
        };
        let Some(line) = line.filter(|_| item.code.is_none()) else {
            return self.count(|counts| counts.failed += 1);
        };
        self.count(|counts| counts.done += 1);
        if !self.is_quiet {
            self.limited_message(|counts| &mut counts.done_lines, &line);
        }
    }

    fn count(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts();
        change(&mut counts);
        self.bar.set_position(counts.done + counts.failed);
        self.bar.set_message(format!("{} done, {} failed", counts.done, counts.failed));
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().expect("no thread panics while it holds the lock")
    }

    fn last_failure(&self) -> MutexGuard<'_, String> {
        self.last_failure.lock().expect("no thread panics while it holds the lock")
    }

    fn print(&self, task: &TaskDocument, outcome: &'static str, error: Option<&str>) {
        if self.output.json {
            let (id, queue) = (task.id.to_string(), task.queue.as_str());
            self.document(&Finished { task: id, queue, attempt: task.attempt, outcome, error });
        }
    }

    fn document(&self, document: &impl Serialize) {
        // Work continues even if stdout is closed.
        let _ = self.output.document(document);
    }

    /// Prints a message, unless this second has had too many of its kind.
    fn limited_message(&self, kind: fn(&mut Counts) -> &mut u64, line: &str) {
        let mut counts = self.counts();
        let lines = kind(&mut counts);
        *lines += 1;
        if *lines <= LINES_PER_SECOND_MAX {
            self.message(line);
        }
    }

    pub(crate) fn message(&self, line: &str) {
        self.line(&format!("ferry: {line}"));
    }

    pub(crate) fn line(&self, line: &str) {
        let line = format!("{}\n", output::escape(line));
        // Work continues even if stderr is closed, as it is after a hangup of the terminal.
        let _ = self.bar.suspend(|| std::io::stderr().write_all(line.as_bytes()));
    }
}

/// Returns the beginning of a result. A string is shown without its quotes.
fn beginning(result: &RawValue) -> String {
    let text = serde_json::from_str::<String>(result.get());
    output::shorten(text.as_deref().unwrap_or(result.get()), RESULT_CHARACTERS_MAX)
}
