//! Checkers for order, time and limits. They expect the final tasks in the order of their ids.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use ferry_types::Timestamp;
use serde_json::Value;

use super::grants_by_task;
use crate::{Call, Limits, Operation, Outcome};

/// Time by which a node's estimate of replicated time can be wrong after delayed messages.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(30);

/// Checks that a repeated enqueue returns the task of the first one.
#[must_use]
pub fn repeats_return_the_same_task(calls: &[Call]) -> Vec<String> {
    let mut found = Vec::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Unknown) {
        let Operation::Repeat { first, task } = &call.operation else { continue };
        require!(found, task.as_ref() == Some(first), "{first} was not returned to {call:?}");
    }
    found
}

/// Checks that each read counts all tasks up to its log index, and none that was sent after it.
/// Reads must also agree with each other.
#[must_use]
pub fn reads_match_their_index(calls: &[Call], tasks: &[Value]) -> Vec<String> {
    let mut found = Vec::new();
    let enqueues = enqueues(calls, tasks);
    // After a retry, the index of the response can be later than that of the task.
    let indexes: Vec<_> = enqueues.iter().map(|call| call.and_then(|call| call.index)).collect();
    let mut counts = BTreeMap::new();
    for call in calls.iter().filter(|call| call.outcome == Outcome::Ok) {
        let Operation::Read { tasks: counted, .. } = call.operation else { continue };
        let first = *counts.entry(call.index).or_insert(counted);
        require!(found, counted == first, "another read at the index of {call:?} counted {first}");
        let Some((_, later)) = indexes.split_at_checked(counted) else {
            found.push(format!("{call:?} counted tasks that do not exist"));
            continue;
        };
        let next = later.iter().flatten().next();
        require!(found, next.is_none_or(|next| Some(*next) > call.index), "{call:?} missed a task");
        let last = enqueues[..counted].iter().flatten().next_back();
        let is_possible = last.is_none_or(|last| last.called <= call.returned);
        require!(found, is_possible, "{call:?} counted a task before it was enqueued");
    }
    for (before, (index, counted)) in counts.values().zip(counts.iter().skip(1)) {
        require!(found, counted >= before, "the count fell to {counted} at index {index:?}");
    }
    found
}

/// Checks that a task is not leased before the previous task with the same key has finished.
#[must_use]
pub fn keys_keep_their_order(calls: &[Call], tasks: &[Value]) -> Vec<String> {
    let mut found = Vec::new();
    let mut previous = HashMap::new();
    for (task, leased_ms) in first_leases(calls, tasks) {
        let Some(before) = task["key"].as_str().and_then(|key| previous.insert(key, task)) else {
            continue;
        };
        let has_finished = millis(&before["finished_at"]).is_some_and(|end| end <= leased_ms);
        require!(found, has_finished, "{} overtook {}", task["id"], before["id"]);
    }
    found
}

/// Checks that no task is leased before its delay has passed. The workload repeats the delay in a
/// label.
#[must_use]
pub fn no_task_runs_early(calls: &[Call], tasks: &[Value]) -> Vec<String> {
    let mut found = Vec::new();
    for (task, leased_ms) in first_leases(calls, tasks) {
        let delay_ms = task["labels"]["delay_ms"].as_str().and_then(|text| text.parse().ok());
        let due_ms = millis(&task["enqueued_at"]).unwrap_or(0) + delay_ms.unwrap_or(0);
        require!(found, leased_ms >= due_ms, "{} ran {} ms early", task["id"], due_ms - leased_ms);
    }
    found
}

/// Checks that replicated time never goes back, and passes at about the speed of real time.
#[must_use]
pub fn time_is_steady(calls: &[Call], tasks: &[Value]) -> Vec<String> {
    let mut found = Vec::new();
    let stamp = |(call, task): (Option<_>, &Value)| call.zip(millis(&task["enqueued_at"]));
    let stamps: Vec<_> = enqueues(calls, tasks).into_iter().zip(tasks).filter_map(stamp).collect();
    for ((earlier, from_ms), (later, to_ms)) in stamps.iter().zip(stamps.iter().skip(1)) {
        let real = later.returned.saturating_sub(earlier.called);
        let passed = to_ms.checked_sub(*from_ms).map(Duration::from_millis);
        let is_steady = passed.is_some_and(|passed| passed <= real + CLOCK_TOLERANCE);
        require!(found, is_steady, "time jumped from {from_ms} to {to_ms} ms within {real:?}");
    }
    for same in stamps.chunk_by(|first, second| first.1 == second.1) {
        let real = same[same.len() - 1].0.called.saturating_sub(same[0].0.returned);
        require!(found, real <= CLOCK_TOLERANCE, "time stood still for {real:?}");
    }
    found
}

/// Checks that no read found more tasks or leases than the queue allows.
#[must_use]
pub fn limits_hold(calls: &[Call], limits: Limits) -> Vec<String> {
    let mut found = Vec::new();
    for call in calls {
        let Operation::Read { unfinished, leased, .. } = call.operation else { continue };
        let is_within = unfinished <= limits.tasks && leased <= limits.leases;
        require!(found, is_within, "{call:?} exceeds {limits:?}");
    }
    found
}

/// Checks that a schedule has enqueued exactly one of the `tasks` for each interval of a period.
#[must_use]
pub fn schedule_fires_once(tasks: &[Value], every_ms: usize, period_ms: Range<u64>) -> Vec<String> {
    let mut found = Vec::new();
    let times = tasks.iter().filter_map(|task| millis(&task["firing"]["at"]));
    let times: Vec<_> = times.filter(|time| *time < period_ms.end).collect();
    let expected: Vec<_> = period_ms.step_by(every_ms).collect();
    require!(
        found,
        !times.is_empty() && times == expected,
        "it fired at {times:?}, not {expected:?}"
    );
    found
}

/// Returns a time of the API in milliseconds.
#[must_use]
pub fn millis(time: &Value) -> Option<u64> {
    Some(Timestamp::parse_rfc3339(time.as_str()?)?.as_millis())
}

/// Returns the confirmed enqueue of each task, if there is one.
fn enqueues<'a>(calls: &'a [Call], tasks: &[Value]) -> Vec<Option<&'a Call>> {
    let mut by_task = HashMap::new();
    for call in calls {
        if let Operation::Enqueue { task: Some(task), .. } = &call.operation {
            by_task.insert(task.as_str(), call);
        }
    }
    tasks.iter().map(|task| by_task.get(task["id"].as_str()?).copied()).collect()
}

/// Returns the tasks that workers have received, with the times of their first known leases.
fn first_leases<'a>(calls: &[Call], tasks: &'a [Value]) -> Vec<(&'a Value, u64)> {
    let grants = grants_by_task(calls);
    let first = |task: &'a Value| Some((task, grants.get(task["id"].as_str()?)?[0].granted_ms));
    tasks.iter().filter_map(first).collect()
}
