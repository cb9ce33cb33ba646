//! Finds the records of each step. The nodes do not check values, so these can have any shape.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferry_api::{RecordDocument, RecordKind, TaskDocument, TaskState};
use ferry_types::limits::{DELAY_MAX, RECORD_NAME_BYTES_MAX};
use ferry_types::{TaskId, Timestamp, record_names};
use serde_json::value::RawValue;

use super::{FAILED, LISTED_MAX, Row, WAITING, listed, millis};
use crate::{format, json};

/// The records of a task, with the positions of those that belong together.
pub(super) struct Records<'a> {
    all: &'a [RecordDocument],
    task: &'a TaskDocument,
    /// The present, or the end of the task.
    now: Timestamp,
    /// By method, name and occurrence.
    groups: BTreeMap<(Method, String, u32), Vec<usize>>,
    signals: Vec<usize>,
    /// By the number of the child.
    outcomes: BTreeMap<u32, usize>,
    /// The next number of each child that was revived, and the position of that record.
    revivals: BTreeMap<u32, (u32, usize)>,
    /// False if the task has handled the failures that its calls ended with.
    uses_revivals: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Method {
    Run,
    Sleep,
    Wait,
    Call,
}

/// The state of a child, the most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Child {
    Failed,
    Unfinished,
    Succeeded,
    Restarted,
}

/// Returns the steps that a record allows to run again.
fn voided_steps(record: &RecordDocument) -> Vec<(String, String, u32)> {
    (record.name == record_names::AGAIN)
        .then(|| record.field("steps"))
        .flatten()
        .unwrap_or_default()
}

impl<'a> Records<'a> {
    pub(super) fn new(all: &'a [RecordDocument], task: &'a TaskDocument, now: Timestamp) -> Self {
        let (groups, signals, outcomes, revivals) = Default::default();
        // A task that has succeeded without asking for a restart has handled the failures of its children.
        let uses_revivals = task.state != TaskState::Succeeded
            || all.iter().any(|it| it.kind == RecordKind::Restart || !voided_steps(it).is_empty());
        let mut records =
            Self { all, task, now, groups, signals, outcomes, revivals, uses_revivals };
        for (at, record) in all.iter().enumerate() {
            let mut add = |method| {
                if let Some((name, occurrence)) = record.step() {
                    records.groups.entry((method, name, occurrence)).or_default().push(at);
                }
            };
            match record.kind {
                RecordKind::Children if record.name == record_names::REVIVED => {
                    let numbers = record.field("child").zip(record.child);
                    let numbers = numbers.filter(|(old, new)| old < new);
                    records.revivals.extend(numbers.map(|(old, new)| (old, (new, at))));
                }
                RecordKind::Sleep if record.name == record_names::RETRY => add(Method::Run),
                RecordKind::Result | RecordKind::Failure => add(Method::Run),
                RecordKind::Sleep => add(Method::Sleep),
                RecordKind::Wait | RecordKind::Decision => add(Method::Wait),
                RecordKind::Children | RecordKind::Restart => add(Method::Call),
                RecordKind::Outcome => records.outcomes.extend(record.child.map(|it| (it, at))),
                RecordKind::Signal => records.signals.push(at),
                RecordKind::Other | _ => {}
            }
        }
        records
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let (mut rows, mut taken) = (BTreeMap::new(), BTreeSet::new());
        for ((method, ..), group) in &self.groups {
            let mut row = match method {
                Method::Run => self.run(group),
                Method::Sleep => self.sleep(&self.all[group[0]]),
                Method::Wait => self.wait(group, &mut taken),
                Method::Call if self.all[group[0]].summed.is_some() => self.summed_call(group),
                Method::Call => self.call(group),
            };
            row.records.splice(..0, group.iter().copied());
            row.failed_tries = self.of_kind(group, RecordKind::Sleep).count();
            rows.insert(group[0], row);
        }
        for at in self
            .signals
            .iter()
            .filter(|at| !taken.contains(*at) && self.all[**at].name != record_names::LATE)
        {
            let signal = &self.all[*at];
            let row = row("signal", signal, "unused", signal.at);
            let (detail, records) = (value(signal), vec![*at]);
            rows.insert(*at, Row { detail, records, duration: String::new(), ..row });
        }
        rows.into_values().collect()
    }

    fn run(&self, group: &[usize]) -> Row {
        // A failure overrides a result, and a later result shows that the step has run again.
        let (first, last) = (&self.all[group[0]], &self.all[group[group.len() - 1]]);
        let tries = match self.of_kind(group, RecordKind::Sleep).count() {
            0 => return run(last),
            1 => "1 failed try".to_owned(),
            count => format!("{count} failed tries"),
        };
        if last.kind != RecordKind::Sleep {
            let Row { state, detail, .. } = run(last);
            let detail = if detail.is_empty() {
                format!("after {tries}")
            } else {
                format!("after {tries}: {detail}")
            };
            return Row { detail, ..row("run", first, state, last.at) };
        }
        let row = self.open("run", first);
        let next = deadline(last).filter(|end| *end > self.now);
        let awaited =
            next.map(|end| format!("the next try of “{}” in {}", row.name, between(self.now, end)));
        Row {
            detail: format!("{tries}: {}", error(last).unwrap_or_else(|| value(last))),
            awaited,
            ..row
        }
    }

    fn sleep(&self, record: &RecordDocument) -> Row {
        let Some(end) = deadline(record) else {
            return Row { detail: value(record), ..row("sleep", record, "begun", record.at) };
        };
        if end <= self.now {
            return row("sleep", record, "ended", end);
        }
        let awaited =
            format!("the end of the sleep “{}” in {}", record.name, between(self.now, end));
        let detail = format!("for {}", between(record.at, end));
        Row { detail, awaited: Some(awaited), ..self.open("sleep", record) }
    }

    fn wait(&self, group: &[usize], taken: &mut BTreeSet<usize>) -> Row {
        let first = &self.all[group[0]];
        let Some(decision) = self.of_kind(group, RecordKind::Decision).next() else {
            return self.open_wait(first);
        };
        let decision = &self.all[decision];
        let signal = decision.field("signal").and_then(|number: usize| self.signals.get(number));
        let (state, detail) = match (signal, value(decision)) {
            // Only the first use shows the value, which may be large.
            (Some(at), _) if taken.insert(*at) => {
                let signal = &self.all[*at];
                ("received", format!("“{}” {}", signal.name, value(signal)).trim_end().to_owned())
            }
            (None, value) if value == "{}" => ("timed out", String::new()),
            (_, value) => ("ended", value),
        };
        Row {
            detail,
            records: Vec::from_iter(signal.copied()),
            ..row("wait", first, state, decision.at)
        }
    }

    fn open_wait(&self, record: &RecordDocument) -> Row {
        let mut signals: Vec<String> = record.field("signals").unwrap_or_default();
        signals.retain(|name| (1..=RECORD_NAME_BYTES_MAX).contains(&name.len()));
        let names: Vec<_> = signals.iter().map(|name| format!("“{name}”")).collect();
        let mut awaited = match names.is_empty() {
            true => "a signal".to_owned(),
            false => format!("the signal {}", listed(&names, " or ")),
        };
        let mut detail = format!("for {awaited}");
        if let Some(end) = deadline(record) {
            detail.push_str(&format!(", at most {}", between(record.at, end)));
            if end <= self.now {
                return Row { detail, ..row("wait", record, "due", end) };
            }
            awaited.push_str(&format!(", with a timeout in {}", between(self.now, end)));
        }
        let awaited = self.task.wake.and_then(|wake| wake.signals).map(|_| awaited);
        Row { detail, signals, awaited, ..self.open("wait", record) }
    }

    fn call(&self, group: &[usize]) -> Row {
        let (first, children) = (&self.all[group[0]], self.children(group));
        let count = |state| children.iter().filter(|child| child.0 == state).count() as u64;
        let total = children.len() as u64 - count(Child::Restarted);
        let mut detail = format!(
            "{} of {} succeeded",
            format::count(count(Child::Succeeded)),
            format::count(total)
        );
        for (state, word) in [(Child::Restarted, "started again"), (Child::Failed, FAILED)] {
            if count(state) > 0 {
                detail.push_str(&format!(", {} {word}", format::count(count(state))));
            }
        }
        if let Some((Child::Failed, _, Some(outcome))) = children.first() {
            let state = outcome.state.map_or("deleted".to_owned(), |state| state.to_string());
            let error = outcome.error.as_deref().map_or(state, format::error_line);
            detail.push_str(&format!(": {error}"));
        }
        let end = children.iter().filter_map(|child| Some(child.2?.at)).max().unwrap_or(first.at);
        let row = match count(Child::Unfinished) {
            0 if count(Child::Failed) > 0 => row("call", first, FAILED, end),
            0 => row("call", first, "succeeded", end),
            count => {
                let noun = if count == 1 { "child" } else { "children" };
                let awaited = format!("{} {noun} of “{}”", format::count(count), first.name);
                let awaited = self.task.wake.and_then(|wake| wake.outcomes).map(|_| awaited);
                Row { awaited, ..self.open("call", first) }
            }
        };
        let records = children
            .iter()
            .filter_map(|child| self.outcomes.get(&child.2?.child?).copied())
            .collect();
        let mut ids = children.iter().filter_map(|child| child.1);
        let children = ids.by_ref().take(LISTED_MAX).collect();
        Row { detail, records, children, more_children: ids.count(), ..row }
    }

    /// The records of a call without results count batches, and only those that have ended have sums.
    fn summed_call(&self, group: &[usize]) -> Row {
        let (first, last) = (&self.all[group[0]], group[group.len() - 1]);
        let batches = self.children(group);
        let outcomes = || batches.iter().filter_map(|batch| batch.2);
        let sum = |name| outcomes().filter_map(|it| it.field::<u64>(name)).sum::<u64>();
        let started: u64 = group.iter().filter_map(|at| self.all[*at].summed).map(u64::from).sum();
        let [started, succeeded, failed] =
            [started, sum("succeeded"), sum("failed")].map(format::count);
        let detail = format!("{started} started; counted: {succeeded} succeeded, {failed} failed");
        // Further batches may wait for room until the task has gone on.
        let is_news =
            |it: &RecordDocument| matches!(it.kind, RecordKind::Outcome | RecordKind::Signal);
        let has_gone_on =
            self.task.state == TaskState::Succeeded || !self.all[last + 1..].iter().all(is_news);
        let row = match outcomes().map(|it| it.at).max() {
            Some(end) if has_gone_on && outcomes().count() == batches.len() => {
                row("call", first, "ended", end)
            }
            _ => self.open("call", first),
        };
        Row { detail, records: self.call(group).records, ..row }
    }

    /// Returns the children of a call with their outcomes, in the order of their states.
    fn children(&self, group: &[usize]) -> Vec<(Child, Option<TaskId>, Option<&RecordDocument>)> {
        // A restart has no effect until the task is retried and starts children.
        let last_start = self.of_kind(group, RecordKind::Children).last();
        let own = self.all[group[0]].step();
        let restarts = |it: &RecordDocument| {
            it.kind == RecordKind::Restart && it.step() == own
                || voided_steps(it).into_iter().any(|(_, name, at)| Some((name, at)) == own)
        };
        let is_repeated = self.of_kind(group, RecordKind::Children).nth(1).is_some();
        let restart = (group[0]..last_start.filter(|_| is_repeated).unwrap_or(0))
            .rfind(|at| restarts(&self.all[*at]));
        let starts = || self.of_kind(group, RecordKind::Children).map(|at| &self.all[at]);
        let numbers =
            starts().flat_map(|it| (it.child.unwrap_or(0)..).zip(0..it.count.unwrap_or(0)));
        // A revival before this record has come in time.
        let end = numbers.filter_map(|it| self.outcomes.get(&it.0)).max();
        let counts = |(_, at): &&(u32, usize)| self.uses_revivals || Some(at) < end;
        let mut children = Vec::new();
        for record in starts() {
            for offset in 0..record.count.unwrap_or(0) {
                let mut number = record.child.unwrap_or(0) + offset;
                while let Some((next, _)) = self.revivals.get(&number).filter(counts) {
                    number = *next;
                }
                let at = self.outcomes.get(&number).copied();
                let outcome = at.map(|at| &self.all[at]);
                let state = match outcome {
                    None => Child::Unfinished,
                    Some(it) if it.state == Some(TaskState::Succeeded) => Child::Succeeded,
                    Some(_) if at < restart => Child::Restarted,
                    Some(_) => Child::Failed,
                };
                let id = record.task.map(|first| TaskId::new(first.get() + u64::from(offset)));
                children.push((state, id, outcome));
            }
        }
        children.sort_by_key(|child| child.0);
        children
    }

    fn of_kind(&self, group: &[usize], kind: RecordKind) -> impl Iterator<Item = usize> {
        group.iter().copied().filter(move |at| self.all[*at].kind == kind)
    }

    /// Returns the row of a step that has not ended.
    fn open(&self, method: &'static str, first: &RecordDocument) -> Row {
        let state = if self.task.state.is_finished() { "unfinished" } else { WAITING };
        row(method, first, state, self.now)
    }
}

fn run(record: &RecordDocument) -> Row {
    let (state, detail) = match record.kind == RecordKind::Failure {
        true => (FAILED, error(record).unwrap_or_else(|| value(record))),
        false => ("succeeded", value(record)),
    };
    let start = record.at.as_millis().saturating_sub(record.duration_ms.unwrap_or(0));
    Row {
        detail,
        duration: record.duration_ms.map(format::duration).unwrap_or_default(),
        times: [Timestamp::from_millis(start), record.at],
        ..row("run", record, state, record.at)
    }
}

fn row(method: &'static str, first: &RecordDocument, state: &'static str, end: Timestamp) -> Row {
    let step = first.step();
    let name =
        step.as_ref().map_or_else(|| first.name.clone(), |(name, earlier)| title(name, *earlier));
    let (duration, times) = (between(first.at, end), [first.at, end.max(first.at)]);
    Row { method, name, step, state, duration, times, ..Row::default() }
}

/// Returns the name of a step, with a number from its second use on.
pub(super) fn title(name: &str, earlier: u32) -> String {
    if earlier == 0 { name.into() } else { format!("{name} #{}", u64::from(earlier) + 1) }
}

fn error(record: &RecordDocument) -> Option<String> {
    record.error_of_step().as_deref().map(format::error_line)
}

/// Returns the end of a sleep, or the timeout of a wait.
fn deadline(record: &RecordDocument) -> Option<Timestamp> {
    Some(record.at + Duration::from_millis(record.field("ms")?).min(DELAY_MAX))
}

pub(super) fn between(start: Timestamp, end: Timestamp) -> String {
    format::duration(millis(start, end))
}

/// Returns the beginning of the value, unless it is null.
fn value(record: &RecordDocument) -> String {
    let value = record.value.as_deref().map(RawValue::get).filter(|json| *json != "null");
    value.map(json::beginning).unwrap_or_default()
}
