//! The language of the scripts in `tests/scripts`.
//!
//! ```text
//! at 0s   enqueue mail attempts=2 -> t1; wake mail 1 | mail, t1 ready, payload t1
//! ```
//!
//! Lines that start with `at` are log entries: a time, commands separated by `&`, and the results
//! after the arrow. The results consist of one reply per command, the effects after `;`, and the
//! stored rows after `|`. Counters, leaders, events and failures are omitted. Other lines query the state or
//! change the setup; `fresh` starts with an empty state machine. Lines that start with `#` are
//! comments.

mod api_keys;
mod parse;
mod print;
mod schedule;
mod traffic;
mod units;
mod words;
mod workers;
mod workflows;

use ferry_core::command::{Entry, TableLimits};
use ferry_core::{Direction, Proposal};
use ferry_types::Timestamp;

use crate::checked_machine::CheckedMachine;
use words::{Words, duration};

struct Session {
    checked: CheckedMachine,
    limits: TableLimits,
    leader: u64,
}

impl Session {
    fn new() -> Self {
        let limits = TableLimits {
            idempotency_keys_max: 1_000,
            finished_tasks_max: 1_000,
            events_max: 1_000,
            table_bytes_max: 0,
            memory_retention_ms: None,
        };
        Self { checked: CheckedMachine::default(), limits, leader: 1 }
    }
}

/// Runs a script and returns it with the actual results.
pub(crate) fn run(name: &str, text: &str) -> String {
    let mut session = Session::new();
    let mut output = String::new();
    for paragraph in text.trim_end().split("\n\n") {
        let lines: Vec<&str> = paragraph.lines().collect();
        let asked = lines.iter().map(|line| line.split(" -> ").next().unwrap_or(line).trim_end());
        let is_command = |line: &&str| !line.starts_with('#') && !line.is_empty();
        let width = asked.clone().filter(is_command).map(str::len).max().unwrap_or(0);
        for line in asked {
            if !is_command(&line) {
                output.push_str(line);
            } else if let Some(result) = step(&mut session, name, line) {
                output.push_str(&format!("{line:width$} -> {result}"));
            } else {
                output.push_str(line);
            }
            output.push('\n');
        }
        output.push('\n');
    }
    output.truncate(output.trim_end().len() + 1);
    output
}

/// Returns the lines that differ.
pub(crate) fn difference(name: &str, text: &str, output: &str) -> String {
    let mut lines = text.lines();
    let mut differences = String::new();
    for (number, actual) in output.lines().enumerate() {
        let expected = lines.next().unwrap_or("");
        if expected != actual {
            differences.push_str(&format!(
                "{name}:{}\n  expected {expected}\n  actual   {actual}\n",
                number + 1
            ));
        }
    }
    differences
}

fn step(session: &mut Session, name: &str, line: &str) -> Option<String> {
    let mut words = Words::new(name, line);
    let result = match words.next().as_str() {
        "at" => {
            let at_ms = duration(&words.next());
            let mut proposals: Vec<Proposal> = Vec::new();
            for command in words.rest().split(" & ") {
                proposals.extend(parse::proposal(name, command));
            }
            let entry = Entry {
                at_ms,
                limits: session.limits,
                proposals,
                node: session.leader,
                level: *ferry_core::FORMAT_LEVELS.end(),
                ..Entry::default()
            };
            let before = session.checked.machine.next_deadline();
            let applied = session.checked.apply(entry);
            let machine = &session.checked.machine;
            // Scripts show the next deadline if it has changed or passed.
            let is_shown = |at: &Timestamp| Some(*at) != before || *at <= machine.now();
            Some(print::applied(&applied, machine.next_deadline().filter(is_shown)))
        }
        "show" => Some(print::task(&session.checked, words.id())),
        "history" => Some(print::history(&session.checked, words.id())),
        "failures" => Some(print::failures(&session.checked.machine, words.option("type"))),
        "failure" => {
            let failure = session.checked.machine.failure_of_task(words.id());
            Some(failure.map_or_else(|| "none".into(), |id| id.to_string()))
        }
        "runs" => Some(schedule::runs(&session.checked.machine, &words.next())),
        "events" => Some(print::events(session.checked.events())),
        "workflow" => Some(workflows::status(&session.checked.machine, words.parsed_next())),
        "graph" => Some(workflows::graph(&session.checked.machine, words.parsed_next())),
        "count" => Some(print::counts_of(&session.checked.machine, &words.next())),
        "traffic" => {
            let (queue, until) = (words.next(), words.duration("until"));
            Some(traffic::sums(&session.checked.machine, &queue, until))
        }
        "availability" => {
            let queue = words.next();
            let worker = words.option("worker");
            Some(print::availability(&session.checked.machine, &queue, worker.as_deref()))
        }
        "worker" => Some(workers::status(&session.checked.machine, &words.next())),
        "candidates" => Some(workers::candidates(&session.checked.machine, &mut words)),
        "secret" => Some(api_keys::with_secret(&session.checked.machine, &words.next())),
        "permissions" => {
            let (name, queue) = (words.next(), words.next());
            Some(api_keys::permissions(&session.checked.machine, &name, &queue))
        }
        "audit" => Some(api_keys::audit_log(session.checked.audit())),
        "schedule" => Some(schedule::status(&session.checked.machine, &words.next())),
        "browse" => {
            let filter = parse::task_filter(&mut words);
            let direction = match words.flag("newest") {
                true => Direction::Descending,
                false => Direction::Ascending,
            };
            let after = words.parsed("after");
            let limit = words.parsed("limit").unwrap_or(100);
            Some(match session.checked.machine.tasks(&filter, direction, after, limit, |_| true) {
                Ok(page) => print::page(page),
                Err(rejection) => format!("rejected: {rejection}"),
            })
        }
        "restart" => {
            session.checked.restart();
            None
        }
        "limits" => {
            let TableLimits { idempotency_keys_max, finished_tasks_max, events_max, .. } =
                session.limits;
            session.limits.idempotency_keys_max =
                words.parsed("keys").unwrap_or(idempotency_keys_max);
            session.limits.finished_tasks_max =
                words.parsed("finished").unwrap_or(finished_tasks_max);
            session.limits.events_max = words.parsed("events").unwrap_or(events_max);
            None
        }
        "leader" => {
            session.leader = words.parsed("node").expect("`leader` needs `node=`");
            None
        }
        "fresh" => {
            *session = Session::new();
            None
        }
        other => panic!("{name}: unknown step {other:?}: {line}"),
    };
    words.done();
    result
}
