//! Runs many seeds on all cores.

use std::collections::BTreeMap;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::faults::Fault;
use crate::timeline::Outcome;
use crate::{Arguments, libc};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default, Serialize)]
struct Totals {
    seeds: u32,
    simulated_seconds: u64,
    calls: usize,
    faults: BTreeMap<Fault, usize>,
    /// By seed.
    violations: BTreeMap<u64, String>,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    let (start, mut totals) = (Instant::now(), Totals::default());
    let Arguments { seeds, minutes, .. } = arguments;
    let (next, (sender, outcomes)) = (&AtomicU64::new(seeds.start), mpsc::channel());
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        for (core, sender) in vec![sender; cores].into_iter().enumerate() {
            scope.spawn(move || {
                libc::use_one_core(core);
                let taken = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                let mut taken = taken.take_while(|seed| *seed < seeds.end);
                taken.try_for_each(|seed| sender.send((seed, run_seed(seed, arguments))).ok())
            });
        }
        let mut next_progress = PROGRESS_INTERVAL;
        for (seed, outcome) in outcomes {
            totals.add(seed, outcome);
            let is_late = minutes.is_some_and(|max| start.elapsed().as_secs() / 60 >= max.into());
            if is_late || !totals.violations.is_empty() {
                next.store(seeds.end, Ordering::Relaxed);
            } else if start.elapsed() >= next_progress {
                next_progress += PROGRESS_INTERVAL;
                eprintln!("{}", totals.summary(start));
            }
        }
    });
    if arguments.json {
        println!("{}", serde_json::to_string(&totals).expect("the keys are strings or numbers"));
    } else {
        totals.print(start, arguments);
    }
    if totals.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn replay_arguments(seed: u64, arguments: &Arguments) -> Vec<String> {
    let faults: Vec<_> = arguments.faults.iter().map(Fault::to_string).collect();
    let faults = (!faults.is_empty()).then(|| format!("--faults={}", faults.join(",")));
    ["--seed".to_owned(), seed.to_string()].into_iter().chain(faults).collect()
}

fn run_seed(seed: u64, arguments: &Arguments) -> Outcome {
    let mut command = Command::new("/proc/self/exe");
    let output = command.args(replay_arguments(seed, arguments)).arg("--json").output();
    let output = output.expect("the simulator can start itself");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let message = String::from_utf8_lossy(&output.stderr);
        let violation = format!("the run ended without a result ({}) {message}", output.status);
        Outcome { violation: Some(violation), ..Outcome::default() }
    })
}

impl Totals {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        self.simulated_seconds += outcome.simulated_seconds;
        self.calls += outcome.calls;
        for (fault, count) in outcome.faults {
            *self.faults.entry(fault).or_default() += count;
        }
        self.violations.extend(outcome.violation.map(|violation| (seed, violation)));
    }

    fn summary(&self, start: Instant) -> String {
        let Self { seeds, calls, .. } = *self;
        let rate = 60.0 * f64::from(seeds) / start.elapsed().as_secs_f64();
        let hours = self.simulated_seconds as f64 / 3_600.0;
        format!("{seeds} seeds ({rate:.0} per minute), {hours:.1} simulated hours, {calls} calls")
    }

    fn print(&self, start: Instant, arguments: &Arguments) {
        println!("\n{:24}COUNT", "FAULT");
        for (fault, count) in &self.faults {
            println!("{fault:24}{count}");
        }
        println!("\n{}", self.summary(start));
        match self.violations.first_key_value() {
            None => println!("Passed: every property held."),
            Some((seed, violation)) => {
                println!("Seed {seed} failed: {violation}");
                let replay = replay_arguments(*seed, arguments).join(" ");
                println!("To see its timeline, run: scripts/test sim {replay}");
            }
        }
    }
}
