//! Generates `docs/reference/cli.md` from the definitions that `--help` also prints.

use clap::{Arg, Command};
use ferry_pages::{Page, anchor};

use super::Arguments;

const INTRODUCTION: &str = "\
This page lists all commands of `ferry` with their options. `ferry COMMAND --help` prints the same \
texts. Data goes to stdout, and messages go to stderr.";

const EXIT_CODES: &str = "\
If the outcome is unknown, a write may or may not have taken effect. See \
[safe retries](../guides/safe-retries.md). `ferry work` exits with 130 if a second Ctrl-C kills \
its commands, and with 129 after SIGHUP.";

const SETTINGS: &str = "\
Each setting in [Configuration](configuration.md) is also an option, such as `--data-dir` for \
`data_dir`.";

/// The variables that client commands read.
const CLIENT_VARIABLES: &[(&str, &str)] = &[
    ("FERRY_SERVER", "Node URLs, unless `--server` is given."),
    (
        "FERRY_AUTHORITY",
        "File with the certificates of the authority, unless `--authority` is given.",
    ),
    ("FERRY_API_KEY", "Secret of the API key, unless `--api-key-file` is given."),
    (
        "FERRY_API_KEY_FILE",
        "File with that secret, unless `--api-key-file` or `FERRY_API_KEY` is given.",
    ),
    (
        "FERRY_SEALING_KEYS_FILE",
        "File with the sealing keys, unless `--sealing-keys-file` is given.",
    ),
];

/// The variables that `ferry work` sets for its command.
const WORK_VARIABLES: &[(&str, &str)] = &[
    ("FERRY_TASK_ID", "Id of the task."),
    ("FERRY_JOB_KEY", "Idempotency key for other services; the same in all attempts."),
    ("FERRY_QUEUE", "Queue of the task."),
    ("FERRY_TYPE", "Type of the task; empty if it has none."),
    ("FERRY_ATTEMPT", "Number of this attempt, from 1."),
    ("FERRY_LEASE", "Id of the lease."),
    ("FERRY_LEASE_TOKEN", "Fencing token of the lease."),
    ("FERRY_FIRING", "Time for which a schedule has enqueued the task; empty for other tasks."),
    ("FERRY_WORK_ID", "Marks the processes that end with this `ferry work`."),
    (
        "FERRY_DEADLINE",
        "Time at which the command is killed, in RFC 3339 format; empty without `--timeout`.",
    ),
    ("FERRY_PROGRESS", "File to which the command can write its progress."),
    (
        "FERRY_LABEL_*",
        "Value of each label. Its key is in upper case, with `_` for all but ASCII letters and \
         digits: `FERRY_LABEL_TEAM_NAME` for `team-name`.",
    ),
];

#[test]
fn the_command_line_reference_is_up_to_date() {
    let mut root = Arguments::definition(&[]).disable_help_subcommand(true);
    root.build();
    let mut page = Page::new(file!(), "Command line");
    page.text(INTRODUCTION);
    page.table(["command", "purpose"], index(&root));
    page.text("## Global options\n\nThese options may come before or after the command.");
    let global = root.get_arguments().filter(|argument| is_shown(argument));
    page.table(["option", "meaning"], global.map(argument_row));
    page.text("[Values](values.md) lists the spellings of durations, times, rates and sizes.");
    page.text("## Environment variables");
    page.text(
        "`ferry serve` reads its [settings](configuration.md) instead. \
         [`ferry work`](#ferry-work) sets further variables for its command.",
    );
    page.table(["variable", "meaning"], CLIENT_VARIABLES.iter().map(variable_row));
    page.text("## Exit codes");
    page.table(["code", "meaning"], exit_codes(&root));
    page.text(EXIT_CODES);
    for command in root.get_subcommands() {
        describe(&mut page, command, "##");
    }
    page.check("docs/reference/cli.md");
}

#[test]
fn all_variables_are_listed() {
    for (source, listed) in [
        (include_str!("../arguments.rs"), CLIENT_VARIABLES),
        (include_str!("../work/program.rs"), WORK_VARIABLES),
    ] {
        let literals = source.split('"').filter(|text| text.starts_with("FERRY_"));
        let mut used: Vec<&str> = literals.filter(|text| !text.contains(' ')).collect();
        used.sort_unstable();
        used.dedup();
        let mut listed: Vec<&str> =
            listed.iter().map(|(name, _)| name.trim_end_matches('*')).collect();
        listed.sort_unstable();
        assert_eq!(used, listed);
    }
}

fn describe(page: &mut Page, command: &Command, level: &str) {
    let name = full_name(command);
    page.text(&format!("{level} {name}"));
    let about = command.get_long_about().or(command.get_about());
    let about = about.map(ToString::to_string).unwrap_or_default();
    page.text(&format!("{}.", escape(about.trim_end_matches('.'))));
    let usage = command.clone().render_usage().to_string().replace("Usage:", "");
    page.code("text", &usage.lines().map(str::trim).collect::<Vec<_>>().join("\n"));
    page.table(["command", "purpose"], index(command));
    let is_serve = name == "ferry serve";
    let own = command.get_arguments().filter(|argument| {
        let is_setting = is_serve && argument.get_id() != "config";
        is_shown(argument) && !argument.is_global_set() && !is_setting
    });
    // A global option of a command, such as `--data-dir` of `ferry dev`, is shown with that command.
    let shared = command.get_arguments().filter(|argument| {
        level == "##"
            && argument.is_global_set()
            && argument.get_help_heading() != Some("Global options")
    });
    page.table(["argument", "meaning"], own.chain(shared).map(argument_row));
    if is_serve {
        page.text(SETTINGS);
    }
    for paragraph in after_help(command).split("\n\n") {
        describe_paragraph(page, paragraph);
    }
    if name == "ferry work" {
        page.table(["variable", "value"], WORK_VARIABLES.iter().map(variable_row));
    }
    for subcommand in command.get_subcommands() {
        describe(page, subcommand, &format!("{level}#"));
    }
}

/// Adds a paragraph of a help text. Indented lines are aligned, so they become a block of code.
fn describe_paragraph(page: &mut Page, paragraph: &str) {
    let (text, indented) = paragraph.split_once("\n  ").unwrap_or((paragraph, ""));
    page.text(&escape(text));
    if !indented.is_empty() {
        page.code("text", &indented.replace("\n  ", "\n"));
    }
}

fn index(command: &Command) -> impl Iterator<Item = [String; 2]> {
    command.get_subcommands().map(|command| {
        let name = full_name(command);
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        [format!("[`{name}`]({})", anchor(name)), escape(&about)]
    })
}

fn exit_codes(root: &Command) -> Vec<[String; 2]> {
    let help = after_help(root);
    let (_, codes) = help.split_once("Exit codes: ").expect("the help lists the exit codes");
    let codes = codes.trim_end_matches('.').split(", ").filter_map(|code| code.split_once(' '));
    codes.map(|(code, meaning)| [code.to_owned(), meaning.to_owned()]).collect()
}

fn argument_row(argument: &Arg) -> [String; 2] {
    let help = argument.get_long_help().or(argument.get_help());
    let mut meaning = escape(&help.map(ToString::to_string).unwrap_or_default());
    if argument.get_action().takes_values() {
        let choices = argument.get_possible_values().into_iter().map(|choice| {
            let help = choice.get_help().map(|help| format!(" ({})", escape(&help.to_string())));
            format!("`{}`{}", choice.get_name(), help.unwrap_or_default())
        });
        let defaults = argument.get_default_values().iter();
        let defaults = defaults.map(|value| format!("`{}`", value.to_string_lossy()));
        for (label, values) in
            [("values", choices.collect::<Vec<_>>()), ("default", defaults.collect())]
        {
            if !values.is_empty() {
                meaning += &format!(" [{label}: {}]", values.join(", "));
            }
        }
    }
    let short = argument.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let aliases = argument.get_visible_aliases().into_iter().flatten();
    let aliases = aliases.map(|alias| format!(", `--{alias}`")).collect::<Vec<_>>().concat();
    [format!("{short}`{argument}`{aliases}"), meaning]
}

fn variable_row((name, meaning): &(&str, &str)) -> [String; 2] {
    [format!("`{name}`"), (*meaning).to_owned()]
}

fn is_shown(argument: &Arg) -> bool {
    !argument.is_hide_set() && argument.get_id() != "help"
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().expect("the commands are built")
}

fn after_help(command: &Command) -> String {
    let help = command.get_after_long_help().or(command.get_after_help());
    help.map(ToString::to_string).unwrap_or_default()
}

/// Escapes the characters outside backticks that Markdown would interpret.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(position, part)| match position % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<").replace('$', "\\$"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}
