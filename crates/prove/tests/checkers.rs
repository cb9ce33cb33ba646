//! Tests the checkers themselves: each must find the violations that it is meant to find.

use std::time::Duration;

use ferry_prove::check::{self, Minimum};
use ferry_prove::{
    Attempt, AttemptResult, Call, Failure, FaultKind, Grant, History, Limits, Operation, Outcome,
};
use serde_json::{Value, json};

#[test]
fn a_correct_history_passes() {
    let calls = vec![enqueue(1, "a", "t1"), dequeue(2, "t1", "a", 7), ack(3, "t1", 7)];
    let properties = check::properties(&calls, &[task("t1", "a", "succeeded")]);
    assert!(properties.iter().all(|property| property.violations.is_empty()), "{properties:?}");
}

#[test]
fn a_different_state_is_found() {
    assert!(check::states_are_equal(&["a", "a"].map(String::from)).is_empty());
    finds("node 3", check::states_are_equal(&["a", "a", "b"].map(String::from)));
}

#[test]
fn an_empty_history_fails() {
    let minimum = Minimum { enqueues: 1, acks: 0, faults: (FaultKind::Killed, 0) };
    finds("only 0 enqueues", check::at_least(&History::default(), minimum));
    let minimum = Minimum { enqueues: 0, acks: 0, faults: (FaultKind::Killed, 1) };
    finds("only 0 faults", check::at_least(&History::default(), minimum));
    finds("no read", check::has_variations(&[]));
    finds("no repeated request", check::has_variations(&[]));
}

#[test]
fn a_stored_task_that_was_rejected_is_found() {
    let violations = |statuses| {
        let call = Call { attempts: attempts(statuses), ..enqueue(1, "a", "t1") };
        check::no_rejected_task(&[call], &[task("t1", "a", "ready")])
    };
    finds("has stored", violations(&[429]));
    finds("has stored", violations(&[503, 507]));
    assert!(violations(&[504, 429]).is_empty());
}

#[test]
fn a_completion_without_a_valid_ack_is_found() {
    let violations = |leased_ms, token, statuses| {
        let ack = Call { attempts: attempts(statuses), ..ack(3, "t1", token) };
        let calls = [dequeue(leased_ms, "t1", "a", 7), ack];
        check::completions_have_valid_acks(&calls, &[task("t1", "a", "succeeded")])
    };
    assert!(violations(2, 7, &[504]).is_empty());
    finds("without an ack", violations(2, 7, &[409]));
    finds("without an ack", violations(2, 6, &[200]));
    finds("had expired", violations(1, 7, &[200]));
}

#[test]
fn a_lost_task_is_found() {
    let calls = vec![enqueue(1, "a", "t1"), enqueue(2, "b", "t2")];
    finds("t2", check::no_task_lost(&calls, &[task("t1", "a", "succeeded")]));
    let tasks = [task("t1", "a", "succeeded"), task("t2", "b", "ready")];
    finds("t2", check::no_task_lost(&calls, &tasks));
}

#[test]
fn an_unknown_task_is_found() {
    let calls = vec![enqueue(1, "a", "t1"), dequeue(2, "t9", "x", 7)];
    finds("no client enqueued t9", check::no_unknown_or_duplicate_task(&calls, &[]));
}

#[test]
fn a_duplicate_enqueue_is_found() {
    let calls = vec![enqueue(1, "a", "t1")];
    let tasks = [task("t1", "a", "ready"), task("t2", "a", "ready")];
    finds("another id", check::no_unknown_or_duplicate_task(&calls, &tasks));
    let unknown = Call { outcome: Outcome::Unknown, ..enqueue(1, "a", "") };
    let calls =
        vec![Call { operation: Operation::Enqueue { payload: "a".into(), task: None }, ..unknown }];
    finds("enqueued twice", check::no_unknown_or_duplicate_task(&calls, &tasks));
}

#[test]
fn a_decreasing_or_repeated_token_is_found() {
    let calls = vec![dequeue(1, "t1", "a", 7), dequeue(2, "t2", "b", 6)];
    finds("after token 7", check::tokens_increase(&calls));
    let calls = vec![dequeue(1, "t1", "a", 7), dequeue(2, "t2", "b", 7)];
    finds("granted twice", check::tokens_increase(&calls));
}

#[test]
fn overlapping_leases_are_found() {
    let calls = vec![dequeue(1, "t1", "a", 7), dequeue(2, "t1", "a", 8)];
    finds("overlaps", check::leases_do_not_overlap(&calls));
}

#[test]
fn a_second_completion_is_found() {
    let grants = [dequeue(1, "t1", "a", 7), dequeue(50, "t1", "a", 8)];
    let twice = [&grants[..], &[ack(60, "t1", 7), ack(61, "t1", 8)]].concat();
    finds("under two leases", check::one_ack_per_task(&twice));
    let late = [&grants[..], &[ack(60, "t1", 7)]].concat();
    finds("after its completion", check::one_ack_per_task(&late));
    finds("without a lease", check::one_ack_per_task(&[ack(1, "t1", 7)]));
}

#[test]
fn a_decreasing_index_is_found() {
    let older = Call { index: Some(1), ..enqueue(2, "b", "t2") };
    finds("index Some(100)", check::indexes_never_decrease(&[enqueue(1, "a", "t1"), older]));
}

#[test]
fn an_error_of_a_healthy_node_is_found() {
    let failed = |node, result| {
        let attempt = Attempt { node, result, span: (Duration::ZERO, Duration::ZERO) };
        let history = History::default();
        history.fault_begins(FaultKind::Killed, 1);
        let span = (history.now(), history.now());
        let attempts = vec![Attempt { span, ..attempt }];
        history.record(Call { attempts, ..enqueue(1, "a", "t1") });
        history
    };
    let at_victim = failed(1, AttemptResult::Failure(Failure::NotSent));
    assert!(check::only_faulty_nodes_fail(&at_victim).is_empty());
    let at_survivor = failed(2, AttemptResult::Failure(Failure::Unknown));
    finds("node: 2", check::only_faulty_nodes_fail(&at_survivor));
    let rejected = failed(1, AttemptResult::Status(503));
    finds("503", check::only_faulty_nodes_fail(&rejected));
}

#[test]
fn a_write_gap_extends_to_the_ends_of_the_window() {
    let history = History::default();
    history.record(enqueue(10, "a", "t1"));
    history.record(enqueue(40, "b", "t2"));
    assert_eq!(history.longest_write_gap(at(0), at(50)).as_millis(), 30);
    assert_eq!(history.longest_write_gap(at(0), at(90)).as_millis(), 49);
}

#[test]
fn a_repeat_with_another_result_is_found() {
    let repeat =
        |task: &str| [call(1, Operation::Repeat { first: "t1".into(), task: Some(task.into()) })];
    assert!(check::repeats_return_the_same_task(&repeat("t1")).is_empty());
    finds("t1 was not returned", check::repeats_return_the_same_task(&repeat("t2")));
}

#[test]
fn a_wrong_count_is_found() {
    let tasks = [task("t1", "a", "ready"), task("t2", "b", "ready")];
    let violations = |count| {
        let read = call(2, Operation::Read { tasks: count, unfinished: 0, leased: 0 });
        check::reads_match_their_index(
            &[enqueue(1, "a", "t1"), read, enqueue(4, "b", "t2")],
            &tasks,
        )
    };
    finds("missed a task", violations(0));
    assert!(violations(1).is_empty());
    finds("before it was enqueued", violations(2));
    finds("do not exist", violations(3));
}

#[test]
fn reads_that_disagree_are_found() {
    let read = |millis, tasks| call(millis, Operation::Read { tasks, unfinished: 0, leased: 0 });
    let violations =
        |second| check::reads_match_their_index(&[read(2, 1), second], &[task("t1", "a", "ready")]);
    assert!(violations(read(1, 0)).is_empty());
    finds("another read", violations(read(2, 0)));
    finds("fell to 0", violations(read(3, 0)));
}

#[test]
fn an_overtaking_task_is_found() {
    let tasks = ["t1", "t2"].map(|id| json!({"id": id, "key": "k", "finished_at": time(5)}));
    let calls = |second| [dequeue(1, "t1", "a", 1), dequeue(second, "t2", "b", 2)];
    assert!(check::keys_keep_their_order(&calls(5_000), &tasks).is_empty());
    finds("overtook", check::keys_keep_their_order(&calls(4_999), &tasks));
}

#[test]
fn an_early_task_is_found() {
    let tasks = [json!({"id": "t1", "enqueued_at": time(1), "labels": {"delay_ms": "700"}})];
    assert!(check::no_task_runs_early(&[dequeue(1_700, "t1", "a", 1)], &tasks).is_empty());
    finds("1 ms early", check::no_task_runs_early(&[dequeue(1_699, "t1", "a", 1)], &tasks));
}

#[test]
fn unsteady_time_is_found() {
    let violations = |real_ms, seconds| {
        let task = |id, at| json!({"id": id, "enqueued_at": time(at)});
        let calls = [enqueue(0, "a", "t1"), enqueue(real_ms, "b", "t2")];
        check::time_is_steady(&calls, &[task("t1", 5), task("t2", seconds)])
    };
    assert!(violations(40_000, 45).is_empty());
    finds("jumped", violations(1, 45));
    finds("jumped", violations(1, 4));
    finds("stood still", violations(40_000, 5));
}

#[test]
fn an_exceeded_limit_is_found() {
    let read = [call(1, Operation::Read { tasks: 9, unfinished: 5, leased: 2 })];
    assert!(check::limits_hold(&read, Limits { tasks: 5, leases: 2 }).is_empty());
    finds("exceeds", check::limits_hold(&read, Limits { tasks: 4, leases: 2 }));
    finds("exceeds", check::limits_hold(&read, Limits { tasks: 5, leases: 1 }));
}

#[test]
fn a_missing_or_repeated_firing_is_found() {
    let violations = |seconds: &[u8]| {
        let tasks: Vec<_> = seconds.iter().map(|at| json!({"firing": {"at": time(*at)}})).collect();
        check::schedule_fires_once(&tasks, 1_000, 1_000..4_000)
    };
    assert!(violations(&[1, 2, 3]).is_empty());
    for wrong in [&[1, 3][..], &[], &[2, 3], &[1, 2], &[1, 2, 2, 3]] {
        finds("it fired at", violations(wrong));
    }
}

fn time(seconds: u8) -> String {
    format!("1970-01-01T00:00:{seconds:02}Z")
}

fn finds(text: &str, violations: Vec<String>) {
    assert!(violations.iter().any(|found| found.contains(text)), "no {text:?} in {violations:?}");
}

fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn call(millis: u64, operation: Operation) -> Call {
    Call {
        client: "c".into(),
        operation,
        outcome: Outcome::Ok,
        called: at(millis),
        returned: at(millis + 1) - Duration::from_micros(1),
        index: Some(millis * 100),
        attempts: attempts(&[200]),
    }
}

fn attempts(statuses: &[u16]) -> Vec<Attempt> {
    let results = statuses.iter().copied().map(AttemptResult::Status);
    results.map(|result| Attempt { node: 1, result, span: Default::default() }).collect()
}

fn enqueue(millis: u64, payload: &str, task: &str) -> Call {
    call(millis, Operation::Enqueue { payload: payload.into(), task: Some(task.into()) })
}

/// Returns a dequeue of one task at `millis`, in real and replicated time, with a lease of 10 ms.
fn dequeue(millis: u64, task: &str, payload: &str, token: u64) -> Call {
    let grant = Grant {
        task: task.into(),
        payload: payload.into(),
        token,
        attempt: token,
        granted_ms: millis,
        expires_ms: millis + 10,
    };
    call(millis, Operation::Dequeue { grants: vec![grant] })
}

fn ack(millis: u64, task: &str, token: u64) -> Call {
    call(millis, Operation::Ack { task: task.into(), token })
}

fn task(id: &str, payload: &str, state: &str) -> Value {
    json!({"id": id, "payload": payload, "state": state, "finished_at": "1970-01-01T00:00:00.011Z"})
}
