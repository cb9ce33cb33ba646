//! Measures memory and instructions, which do not depend on the load of the computer.
//!
//! - `plain` (the default), `job` or `customer` prints the resident memory per waiting task.
//! - `list` prints the scenarios.
//! - `<scenario> <waiting>` applies some entries and prints the number of operations.
//!   `scripts/bench instructions` uses callgrind to count the instructions of [`counted`].

mod backlog;

use std::fs;
use std::process::Command;

use backlog::Backlog;
use backlog::scenario::{Scenario, TaskKind};
use ferry_core::Entry;

const WAITING: u64 = 1_000_000;
const WARM_UP_ENTRIES: usize = 20;
const ENTRIES: usize = 50;

fn main() {
    // `cargo bench` adds the argument `--bench`.
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] | ["plain"] => print_resident_bytes(WAITING, TaskKind::Plain),
        ["job"] => print_resident_bytes(WAITING, TaskKind::Job),
        ["customer"] => print_resident_bytes(WAITING, TaskKind::Customer),
        ["list"] => Scenario::ALL.iter().for_each(|scenario| println!("{}", scenario.name)),
        [name, waiting] => {
            let scenario = Scenario::ALL.into_iter().find(|scenario| scenario.name == *name);
            let scenario = scenario.expect("unknown scenario; `list` prints all of them");
            run(&scenario, waiting.parse().expect("the number of tasks must be an integer"));
        }
        _ => panic!("expected a shape, `list`, or a scenario and a number of waiting tasks"),
    }
}

fn run(scenario: &Scenario, waiting: u64) {
    let mut backlog = Backlog::new(waiting, scenario.kind);
    for _ in 0..WARM_UP_ENTRIES {
        let entry = scenario.prepare(&mut backlog);
        backlog.apply(entry);
    }
    start_instrumentation();
    for _ in 0..ENTRIES {
        // Each entry limits further keys, which would soon outnumber a small backlog.
        if scenario.kind == TaskKind::LimitedKey && waiting <= 1_000 {
            backlog = Backlog::new(waiting, scenario.kind);
        }
        let entry = scenario.prepare(&mut backlog);
        counted(&mut backlog, entry);
    }
    println!("{}", ENTRIES * scenario.operations);
}

/// Callgrind starts without instrumentation, with which it would need minutes to fill a backlog.
fn start_instrumentation() {
    if std::env::var_os("FERRY_CALLGRIND").is_some() {
        let pid = format!("--pid={}", std::process::id());
        let output = Command::new("vgdb").args([&pid, "instrumentation", "on"]).output();
        assert!(output.expect("vgdb comes with Valgrind").status.success(), "vgdb has failed");
    }
}

#[inline(never)]
fn counted(backlog: &mut Backlog, entry: Entry) {
    backlog.apply(entry);
}

fn print_resident_bytes(waiting: u64, kind: TaskKind) {
    let before = resident_bytes();
    let backlog = Backlog::new(waiting, kind);
    let per_task = (resident_bytes() - before) as f64 / waiting as f64;
    println!("{per_task:.1} resident bytes per waiting task, of {waiting}");
    drop(backlog);
}

fn resident_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("the benchmark runs on Linux");
    let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = kilobytes.and_then(|rest| rest.split_whitespace().next());
    number.and_then(|number| number.parse::<u64>().ok()).expect("`VmRSS` is followed by a number")
        * 1_024
}
