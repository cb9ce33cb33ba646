//! Runs a few seeds with every change. `scripts/soak` runs many more.

use std::process::Command;

use serde_json::Value;

fn simulate(arguments: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ferry-sim")).args(arguments.split(' ')).output();
    let output = output.expect("the simulator starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "scripts/sim {arguments}\n{text}");
    text
}

fn result(arguments: &str) -> Value {
    serde_json::from_str(&simulate(&format!("{arguments} --json"))).expect("the output is JSON")
}

#[test]
fn a_seed_determines_the_trace_even_with_detailed_logging() {
    let [first, second] = [1, 2].map(|seed| {
        let trace = result(&format!("--seed {seed}"))["trace"].take();
        let timeline = simulate(&format!("--seed {seed} --log debug,openraft=info"));
        assert!(timeline.contains("leader changed") && timeline.contains("begins on host"));
        assert!(timeline.contains(trace.as_str().expect("there is a trace")), "seed {seed}");
        trace
    });
    assert_ne!(first, second);
}

#[test]
fn every_property_holds_under_every_fault() {
    let totals = result("--seeds 0..24");
    assert_eq!(totals["faults"].as_object().map(serde_json::Map::len), Some(27), "{totals}");
    assert!(totals["calls"].as_u64() > Some(10_000), "{totals}");
}

#[test]
fn a_node_catches_up_after_a_power_loss_during_a_snapshot() {
    simulate("--seeds 0..4 --faults crash-midway");
}

#[test]
fn an_interrupted_first_start_survives_a_later_power_loss() {
    simulate("--seeds 10..14 --faults replace-node,power-loss-all");
}

#[test]
fn a_node_restarts_after_a_disk_error_during_a_snapshot() {
    simulate("--seeds 5..10 --faults error-midway");
}

#[test]
fn a_node_with_an_old_disk_catches_up() {
    simulate("--seeds 0..4 --faults old-disk");
}

#[test]
fn time_follows_the_majority_of_clocks() {
    simulate("--seeds 0..4 --faults clock-jump,kill-all");
    simulate("--seeds 0..4 --faults clock-jump-all,upgrade");
}
