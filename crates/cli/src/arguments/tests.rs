use clap::CommandFactory;

use super::*;

#[test]
fn argument_definitions_are_valid() {
    Arguments::command().debug_assert();
}

#[test]
fn global_options_may_come_before_or_after_the_command() {
    for line in ["ferry --json queues show a", "ferry queues show a --json"] {
        let arguments =
            Arguments::try_parse_from(line.split(' ')).expect("the command line is valid");
        assert!(arguments.global.json, "{line}");
    }
    for line in ["ferry dev kill 2 --data-dir d", "ferry dev --data-dir d kill 2"] {
        assert!(Arguments::try_parse_from(line.split(' ')).is_ok(), "{line}");
    }
    let line = "ferry queues --server http://a:1,http://b:2";
    let arguments = Arguments::try_parse_from(line.split(' ')).expect("the command line is valid");
    assert_eq!(arguments.global.server, ["http://a:1", "http://b:2"]);
}

#[test]
fn times_have_a_unit_or_are_in_milliseconds() {
    for (text, expected) in [("500", 500), ("30s", 30_000), ("5m", 300_000), ("1h 30m", 5_400_000)]
    {
        assert_eq!(millis(text), Ok(expected));
    }
    for (text, hours) in [("2d", 48), ("1d 12h", 36), ("1.5d", 36), ("1w", 168)] {
        assert_eq!(millis(text), Ok(hours * 3_600_000), "{text}");
    }
    assert!(["soon", "-5s", "-2d", "1mo", "d", "5x", ""].iter().all(|text| millis(text).is_err()));
}

#[test]
fn invalid_command_lines_exit_with_code_2() {
    for line in [
        "ferry enqueue",
        "ferry enqueue ../etc x",
        "ferry ack t7",
        "ferry tasks show l7.1",
        "ferry tasks --state asleep",
        "ferry tasks cancel l7.1",
        "ferry tasks cancel t7 --queue mail",
        "ferry tasks delete t7",
        "ferry tasks set t7",
        "ferry tasks set t7 --delay 5s --run-at 2026-01-31T12:00:00Z",
        "ferry tasks --older-than 5",
        "ferry queues purge mail",
        "ferry queues put mail --assign push",
        "ferry queues put mail --assign spread=",
        "ferry queues purge mail leased",
        "ferry queues redrive mail --label novalue",
        "ferry work mail",
        "ferry work mail --timeout 5 -- cat",
        "ferry completions",
        "ferry work -- cat",
        "ferry work mail --slots 0 -- cat",
        "ferry work mail --slots 2 --concurrency 2 -- cat",
        "ferry work mail --resources cpu -- cat",
        "ferry work mail --labels novalue -- cat",
        "ferry workers show a/b",
        "ferry workers drain",
        "ferry enqueue mail x --label novalue",
        "ferry enqueue mail x --priority 10",
        "ferry enqueue mail x --depends-on l7.1",
        "ferry enqueue mail x --unique-ms 5",
        "ferry enqueue mail x --on-conflict replace",
        "ferry enqueue mail x --run-on-dependency-failure",
        "ferry limits put smtp --max-concurrency 1",
        "ferry limits put smtp --type send --burst 1",
        "ferry limits show a/b",
        "ferry workflows show t7",
        "ferry workflows submit",
        "ferry forecast",
        "ferry forecast mail --slo-ms soon",
        "ferry dev --nodes 0",
        "ferry setup 10.0.0.1",
        "ferry setup --cluster production",
        "ferry setup --cluster a/b 10.0.0.1",
        "ferry setup renew --new-authority --finish",
        "ferry queues --api-key ferry_secret",
        "ferry api-keys create billing",
        "ferry api-keys create billing --read * --expires-at 2020-01-01T00:00:00Z",
        "ferry bench sprint",
        "ferry frobnicate",
    ] {
        let error = Arguments::try_parse_from(line.split(' ')).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}
