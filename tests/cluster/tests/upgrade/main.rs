//! Tests with the programs of the releases. `scripts/test upgrade` builds them, and sets
//! `FERRY_RELEASES` to the folder that contains `COMMIT/ferry` and `COMMIT/source` for each.
//!
//! With `--once`, it builds only the newest release, and skips the modules named `older`.

mod command_line;
mod new_features;
mod nodes;
mod sqs;

use std::path::PathBuf;
use std::process::Command;

use ferry_tests::Release;

const FORMAT_0: &str = "0.0.1";
const LEVEL_1: &str = "0.0.2";

/// Returns the releases to test that have this format level or a higher one.
fn releases_since_level(level: u32) -> Vec<Release> {
    let mut releases = Release::since_level(level);
    if !ferry_tests::repeats() {
        releases.truncate(1);
    }
    releases
}

fn built(release: &Release) -> PathBuf {
    let releases = std::env::var_os("FERRY_RELEASES").expect("run scripts/test upgrade");
    PathBuf::from(releases).join(&release.commit)
}

/// Creates a command for the `ferry` of a release, without the `FERRY_` variables of this process.
fn release_command(version: &str) -> Command {
    ferry_local_cluster::ferry_command(&built(&Release::named(version)).join("ferry"))
}

/// Creates a command for a Python that has the package of this source.
fn python() -> Command {
    Command::new(std::env::var_os("FERRY_PYTHON").expect("run scripts/test upgrade"))
}
