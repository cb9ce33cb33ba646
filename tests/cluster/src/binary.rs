use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

use ferry_local_cluster::{Signal, die_with_parent, send_signal};
use serde_json::Value;

use crate::wait::TIMEOUT;

/// The exit code and the complete output of a `ferry` command.
pub struct CommandOutput {
    /// The exit code, or `None` if a signal ended the command.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// Runs a command to its end.
    pub fn of(command: &mut Command) -> Self {
        Self::new(&command.output().expect("the program can be started"))
    }

    pub(crate) fn new(output: &Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Panics if the exit code is not 0.
    pub fn ok(self) -> Self {
        assert_eq!(self.code, Some(0), "stdout:\n{}\nstderr:\n{}", self.stdout, self.stderr);
        self
    }

    /// Parses each line of standard output as JSON.
    pub fn json_lines(&self) -> Vec<Value> {
        let parse = |line| match serde_json::from_str(line) {
            Ok(value) => value,
            Err(error) => panic!("{error} in {line:?}"),
        };
        self.stdout.lines().map(parse).collect()
    }
}

pub fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).expect("this package is in the repository")
}

/// The `ferry` executable to test: the path in `FERRY_BIN`, or else a build of the current source.
pub(crate) static EXECUTABLE: LazyLock<PathBuf> =
    LazyLock::new(|| std::env::var_os("FERRY_BIN").map_or_else(build, PathBuf::from));

/// Updates the executable in the build directory of this test. Cargo does not do that for the tests
/// of another package.
fn build() -> PathBuf {
    let test = std::env::current_exe().expect("a running process has a path");
    let folder =
        test.ancestors().nth(5).expect("a test is in <profile>/build/<package>/<hash>/out");
    let profile = folder.file_name().filter(|name| *name != "debug").unwrap_or("test".as_ref());
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--workspace", "--bin=ferry"]);
    cargo.arg("--profile").arg(profile);
    cargo.arg("--target-dir").arg(folder.parent().expect("a profile is in the build directory"));
    // Some build scripts run again if they inherit these variables.
    for (name, _) in std::env::vars_os() {
        let has = |prefix: &str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
        if has("CARGO_PKG_") || has("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    // The build can take minutes, so its messages go to the terminal.
    let status = cargo.current_dir(repository()).status().expect("cargo runs");
    assert!(status.success(), "the build of ferry has failed");
    folder.join("ferry")
}

/// Creates a `ferry` command that does not inherit the `FERRY_` variables of this process.
pub fn ferry_command<S: AsRef<OsStr>>(arguments: &[S]) -> Command {
    let mut command = ferry_local_cluster::ferry_command(&EXECUTABLE);
    command.args(arguments);
    command
}

/// Runs `ferry` with `server` as the value of `FERRY_SERVER` and `input` as standard input.
pub fn ferry<S: AsRef<OsStr>>(server: &str, arguments: &[S], input: &str) -> CommandOutput {
    let mut command = ferry_command(arguments);
    command.env("FERRY_SERVER", server);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the executable can be started");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let input = input.to_owned();
    // Writing in another thread avoids a deadlock: a command may fill its output pipe before it
    // reads its input.
    let writer = std::thread::spawn(move || {
        // Ignore the error: the command may end without reading its input.
        let _ = stdin.write_all(input.as_bytes());
    });
    let output = child.wait_with_output().expect("a child can be waited for");
    writer.join().expect("the writer does not panic");
    CommandOutput::new(&output)
}

/// A running `ferry` command. It is killed when the thread that started it ends.
pub struct RunningCommand(Child);

impl RunningCommand {
    /// Starts `ferry` with `server` as the value of `FERRY_SERVER`.
    pub fn start<S: AsRef<OsStr>>(server: &str, arguments: &[S]) -> Self {
        let mut command = ferry_command(arguments);
        command.env("FERRY_SERVER", server);
        Self::spawn(command)
    }

    /// Starts a command with the standard streams that it defines.
    pub fn with_streams(mut command: Command) -> Self {
        die_with_parent(&mut command);
        Self(command.spawn().expect("the executable can be started"))
    }

    /// Starts a command whose output [`wait`](Self::wait) returns.
    pub fn spawn(mut command: Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Self::with_streams(command)
    }

    /// Sends SIGKILL and waits until the command has ended.
    pub fn kill(mut self) {
        self.0.kill().expect("the process exists");
        self.0.wait().expect("a child can be waited for");
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        send_signal(self.0.id(), Signal::SIGINT).expect("the process exists");
    }

    /// Waits until the command has ended. Kills it and panics after [`TIMEOUT`].
    pub async fn wait(self) -> CommandOutput {
        let id = self.0.id();
        let wait = move || self.0.wait_with_output().expect("a child can be waited for");
        let ended = tokio::task::spawn_blocking(wait);
        let Ok(output) = tokio::time::timeout(TIMEOUT, ended).await else {
            // Otherwise, the runtime could not shut down, because its thread waits for the command.
            send_signal(id, Signal::SIGKILL).expect("the process exists");
            panic!("the command did not end within {TIMEOUT:?}");
        };
        CommandOutput::new(&output.expect("waiting does not panic"))
    }
}
