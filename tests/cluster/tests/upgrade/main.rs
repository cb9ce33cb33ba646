//! Tests with the binaries of the releases. `scripts/test-upgrade` builds them, and sets
//! `FERRY_RELEASES` to the folder that contains `COMMIT/ferry` for each.

mod command_line;
mod nodes;

use std::path::PathBuf;
use std::process::Command;

const FORMAT_0: &str = "0da5c6b0";
const LEVEL_1: &str = "28d0caf3";

/// Creates a command for the `ferry` of a release, without the `FERRY_` variables of this process.
fn release_command(commit: &str) -> Command {
    let releases = std::env::var_os("FERRY_RELEASES").expect("run scripts/test-upgrade");
    let mut command = Command::new(PathBuf::from(releases).join(commit).join("ferry"));
    command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
    command
}
