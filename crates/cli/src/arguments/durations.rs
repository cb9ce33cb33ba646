//! Gives the options for durations the same names in all commands.
//!
//! A command declares `--delay-ms`, and gets `--delay` as well. Only the name with the unit takes a
//! number without one. Parsers of `clap` cannot see which name was typed, so the command line
//! decides which parser an option gets.

use std::ffi::OsString;

use clap::{Arg, Command};
use ferry_types::values::format_duration;

use super::{duration, millis};

/// Options whose name without `-ms` belongs to another option.
const OTHER_NAMES: [(&str, &str); 2] =
    [("timeout-ms", "request-timeout"), ("unique-ms", "unique-for")];

/// Adds the names to a command and to all commands below it.
pub(super) fn add_names(command: Command, line: &[OsString]) -> Command {
    let command = command.mut_args(|option| with_both_names(option, line));
    command.mut_subcommands(|subcommand| add_names(subcommand, line))
}

fn with_both_names(option: Arg, line: &[OsString]) -> Arg {
    let value_name = option.get_value_names().and_then(<[_]>::first);
    if value_name.is_none_or(|name| name != "DURATION") {
        return option;
    }
    let Some((plain, with_unit)) = option.get_long().and_then(names) else { return option };
    let default = option.get_default_values().first().and_then(|value| value.to_str());
    let default = default.and_then(|value| millis(value).ok()).map(format_duration);
    let option = option.default_values(default.map(leak));
    // Errors show the name that was typed, and the help shows the declared one first.
    let is_declared = option.get_long() == Some(with_unit);
    match is_typed(with_unit, line) || is_declared && !is_typed(plain, line) {
        true => option.long(with_unit).visible_alias(plain).value_parser(millis),
        false => option.long(plain).visible_alias(with_unit).value_parser(duration),
    }
}

/// Returns the names of an option without and with the unit.
fn names(name: &str) -> Option<(&'static str, &'static str)> {
    if let Some((with_unit, plain)) = OTHER_NAMES.iter().find(|(with_unit, _)| *with_unit == name) {
        return Some((plain, with_unit));
    }
    // Some commands declare `--delay`.
    let plain = name.strip_suffix("-ms").or((name == "delay").then_some(name))?;
    Some((leak(plain.to_owned()), leak(format!("{plain}-ms"))))
}

fn is_typed(name: &str, line: &[OsString]) -> bool {
    let words = line.iter().take_while(|word| *word != "--").filter_map(|word| word.to_str());
    words.filter_map(|word| word.strip_prefix("--")?.split('=').next()).any(|typed| typed == name)
}

/// `clap` requires static strings. The number of options limits the leak.
fn leak(text: String) -> &'static str {
    text.leak()
}
