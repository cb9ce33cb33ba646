use super::*;

fn read(line: &str) -> Result<Arguments, clap::Error> {
    Arguments::read(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
}

#[test]
fn argument_definitions_are_valid() {
    Arguments::definition(&[]).debug_assert();
}

#[test]
fn global_options_may_come_before_or_after_the_command() {
    for line in ["ferry --json queues show a", "ferry queues show a --json"] {
        let arguments = read(line).expect("the command line is valid");
        assert!(arguments.global.json, "{line}");
    }
    for line in ["ferry dev kill 2 --data-dir d", "ferry dev --data-dir d kill 2"] {
        assert!(read(line).is_ok(), "{line}");
    }
    let line = "ferry queues --server http://a:1,http://b:2";
    let arguments = read(line).expect("the command line is valid");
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
fn a_duration_has_two_names_and_only_one_takes_a_bare_number() {
    for (command, plain, with_unit) in [
        ("enqueue q x", "delay", "delay-ms"),
        ("enqueue q x --unique k", "unique-for", "unique-ms"),
        ("nack l1.1", "delay", "delay-ms"),
        ("release l1.1", "delay", "delay-ms"),
        ("tasks set t1", "delay", "delay-ms"),
        ("dequeue q", "wait", "wait-ms"),
        ("queues set q", "ttl", "ttl-ms"),
        ("queues show q", "request-timeout", "timeout-ms"),
        ("schedules put s --queue q", "every", "every-ms"),
    ] {
        let parse = |option: String| read(&format!("ferry {command} --{option}"));
        let expected = format!("{:?}", parse(format!("{plain} 2d")).expect(command));
        assert!(expected.contains("172800000"), "{expected}");
        for option in [format!("{with_unit} 2d"), format!("{with_unit}=172800000")] {
            assert_eq!(format!("{:?}", parse(option).expect(command)), expected);
        }
        let error = parse(format!("{plain} 5")).expect_err(command).to_string();
        assert!(error.contains(&format!("'--{plain} <DURATION>': must have a unit")), "{error}");
    }
    assert!(read("ferry work q --lease 5 -- run --lease-ms 5").is_err());
    assert!(read("ferry work q --lease-ms 5 --timeout 1m -- run --lease 5").is_ok());
}

#[test]
fn the_help_lists_an_option_under_its_released_name() {
    let help = read("ferry enqueue -h").expect_err("it is the help").to_string();
    assert!(help.contains("--delay-ms <DURATION>") && help.contains("--delay]"), "{help}");
}

#[test]
fn the_help_of_queues_set_has_no_defaults() {
    let help =
        |action: &str| read(&format!("ferry queues {action} -h")).expect_err(action).to_string();
    let own =
        |action| help(action).split("Global options").next().map(|own| own.contains("[default"));
    assert_eq!([own("put"), own("set")], [Some(true), Some(false)]);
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
        "ferry tasks delete t7 --queue mail",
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
        let error = read(line).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}
