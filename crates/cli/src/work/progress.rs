use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ferry_api::{TaskDocument, error_summary};
use ferry_client::worker::{Event, Outcome};
use ferry_types::LeaseId;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Output};

/// Reports the events of a worker: messages and a progress bar on stderr, JSON on stdout.
pub(super) struct Progress {
    output: Output,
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
    /// Leases whose settlement is not confirmed yet. The value is true if the command succeeded.
    unconfirmed: BTreeMap<LeaseId, bool>,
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
    pub(super) fn new(output: Output) -> Self {
        // Nothing is drawn if stderr is not a terminal.
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(10));
        let style = ProgressStyle::with_template("{spinner} {msg}, {per_sec}");
        bar.set_style(style.expect("the template is valid"));
        bar.enable_steady_tick(Duration::from_millis(100));
        let progress =
            Self { output, bar, counts: Mutex::default(), last_failure: Mutex::default() };
        progress.count(|_| {});
        progress
    }

    pub(super) fn handle(&self, event: &Event<'_>) {
        match event {
            Event::Started(_) => self.last_failure().clear(),
            Event::Handled(task, Outcome::Done(_)) => self.finished(task, true, None),
            Event::Handled(task, Outcome::Failed(nack)) => {
                let error = nack.error.as_deref().unwrap_or_default();
                self.message(&format!("{} failed: {}", task.id, error_summary(error)));
                self.finished(task, false, Some(error));
            }
            Event::Handled(task, Outcome::Released) => {
                self.message(&format!("released {}", task.id));
            }
            Event::Settled(item) => {
                if self.output.json {
                    self.document(item);
                }
                if let Some(detail) = item.code.and(item.detail.as_ref()) {
                    self.message(&format!("cannot settle lease {}: {detail}", item.lease));
                }
                self.count(|counts| match counts.unconfirmed.remove(&item.lease) {
                    Some(true) if item.code.is_none() => counts.done += 1,
                    Some(_) => counts.failed += 1,
                    None => {}
                });
            }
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

    /// Stops the progress bar and prints a summary.
    pub(super) fn finish(&self) {
        self.bar.finish_and_clear();
        let Counts { done, failed, unconfirmed } =
            &*self.counts.lock().expect("no thread panics while it holds the lock");
        eprintln!("{done} done, {failed} failed");
        if !unconfirmed.is_empty() {
            let tasks = output::tasks(unconfirmed.len() as u64);
            eprintln!("{tasks} finished without confirmation by the cluster and may run again");
        }
    }

    fn finished(&self, task: &TaskDocument, succeeded: bool, error: Option<&str>) {
        self.print(task, if succeeded { "done" } else { "failed" }, error);
        let lease = task.lease.as_ref().map(|lease| lease.id);
        self.count(|counts| counts.unconfirmed.extend(lease.map(|lease| (lease, succeeded))));
    }

    fn count(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock().expect("no thread panics while it holds the lock");
        change(&mut counts);
        self.bar.set_position(counts.done + counts.failed);
        self.bar.set_message(format!("{} done, {} failed", counts.done, counts.failed));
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

    fn message(&self, line: &str) {
        self.bar.suspend(|| eprintln!("ferry: {line}"));
    }
}
