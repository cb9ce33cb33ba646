//! The output of one run: events as they happen, and the result at the end.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::prelude::*;

use crate::faults::Fault;
use crate::kernel::{self, CLIENTS};
use crate::libc;

static TIMELINE: OnceLock<Timeline> = OnceLock::new();

thread_local! {
    static EVENT_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

struct Timeline {
    is_json: bool,
    /// Deleted at the end of the run.
    directory: PathBuf,
    outcome: Mutex<Outcome>,
}

/// The result of one seed.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) simulated_seconds: u64,
    pub(crate) calls: usize,
    pub(crate) faults: BTreeMap<Fault, usize>,
    pub(crate) trace: String,
    pub(crate) violation: Option<String>,
}

/// Collects the messages of all nodes, and makes any panic end the run.
pub(crate) fn start(filter: Targets, is_json: bool, directory: PathBuf) {
    TIMELINE.get_or_init(|| Timeline { is_json, directory, outcome: Mutex::default() });
    let filter = if is_json { Targets::new() } else { filter };
    tracing_subscriber::registry().with(Printer).with(filter).init();
    std::panic::set_hook(Box::new(|panic| {
        if !kernel::is_active() {
            eprintln!("the simulator {panic}");
            libc::exit(2);
        } else if !kernel::with(|kernel| kernel.is_dead()) {
            fail(format!("a thread {panic}"));
        }
    }));
}

pub(crate) fn record(change: impl FnOnce(&mut Outcome)) {
    change(&mut timeline().outcome.lock().expect("a panic ends the process"));
}

pub(crate) fn fail(violation: impl Display) -> ! {
    record(|outcome| outcome.violation = Some(violation.to_string()));
    end()
}

/// Prints the result and ends the process.
pub(crate) fn end() -> ! {
    let Timeline { is_json, directory, outcome } = timeline();
    let mut outcome = outcome.lock().expect("a panic ends the process");
    let (now, trace) = kernel::with(|kernel| (kernel.now, kernel.trace()));
    (outcome.simulated_seconds, outcome.trace) = (now.as_secs(), format!("{trace:016x}"));
    let text = match &outcome.violation {
        _ if *is_json => serde_json::to_string(&*outcome).expect("all keys are strings"),
        Some(violation) => format!("\nFailed after {now:.3?}: {violation}"),
        None => format!("\nPassed: {} calls in {now:.0?}, trace {}.", outcome.calls, outcome.trace),
    };
    // Nothing can be done about these errors any more.
    let _ =
        kernel::outside(|| (std::fs::remove_dir_all(directory), writeln!(io::stdout(), "{text}")));
    libc::exit(outcome.violation.is_some().into())
}

fn timeline() -> &'static Timeline {
    TIMELINE.get().expect("the run has started")
}

/// Prints each event with its time and host.
struct Printer;

impl<S: Subscriber> Layer<S> for Printer {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    /// Runs before the fields of an event are evaluated.
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        EVENT_TIME.set(kernel::with(|kernel| kernel.now));
        metadata.is_event()
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (now, host, is_dead) = kernel::with(|it| (EVENT_TIME.get(), it.host(), it.is_dead()));
        let mut line = match host {
            CLIENTS => format!("{:8.3}  ", now.as_secs_f64()),
            host => format!("{:8.3}      host {host}: ", now.as_secs_f64()),
        };
        // A string accepts everything, and the reader may have closed the pipe.
        let _ = DefaultFields::new().format_fields(Writer::new(&mut line), event);
        if !is_dead {
            let _ = kernel::outside(|| writeln!(io::stdout(), "{line}"));
        }
        // Reading the clock takes time, but logging must not change the run.
        kernel::with(|kernel| kernel.now = now);
    }
}
