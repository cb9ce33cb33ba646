use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferry_api::{AckRequest, NackRequest, TaskDocument};
use ferry_client::worker::{Outcome, RunningTask};
use nix::errno::Errno;
use tokio::io::AsyncWriteExt;
use tokio::process::{ChildStdin, Command};
use tokio::sync::watch;

use super::capture::{Capture, Keep};
use super::processes::{Processes, Running};
use super::report::{LogWriter, ProgressFile};
use crate::output;
use crate::worker::signals::{self, Stage};

/// Time for which the output is still read after the exit of a command, if other processes hold its
/// pipes. A filter such as `tee` in `exec > >(tee log)` writes its last bytes then.
const LATE_OUTPUT_TIME: Duration = Duration::from_millis(250);

/// Options of the command line that apply to each run.
pub(super) struct Options {
    pub(super) command: Vec<OsString>,
    /// Time after which a run is killed.
    pub(super) time_limit: Option<Duration>,
    pub(super) has_result: bool,
    pub(super) takes_failure_tasks: bool,
}

/// The command to run for each task.
pub(super) struct Program {
    options: Options,
    processes: Arc<Processes>,
    stage: watch::Receiver<Stage>,
    /// Directory for the files in which the commands write their progress.
    progress_files: Option<PathBuf>,
    start_error: OnceLock<String>,
}

/// The reason why a run has ended.
enum End {
    Exit(std::io::Result<ExitStatus>),
    TimeLimit(Duration),
    EndlessOutput,
    Aborted,
}

impl Program {
    pub(super) fn new(
        options: Options,
        processes: Arc<Processes>,
        stage: watch::Receiver<Stage>,
    ) -> Self {
        let directory = processes.id().directory();
        // Commands also work where no directory can be created.
        let created = DirBuilder::new().mode(0o700).create(&directory);
        let progress_files = created.ok().and_then(|()| std::path::absolute(directory).ok());
        Self { options, processes, stage, progress_files, start_error: OnceLock::new() }
    }

    /// Returns the error of the first run that could not be started.
    pub(super) fn start_error(&self) -> Option<&str> {
        self.start_error.get().map(String::as_str)
    }

    /// Kills all processes that the commands have left, and removes the temporary files.
    pub(super) fn clean_up(&self) {
        self.processes.kill_all();
        if let Some(directory) = &self.progress_files {
            // An error leaves only small files behind.
            let _ = std::fs::remove_dir_all(directory);
        }
    }

    /// Runs the command for a task. Returns `None` if it could not be started, which is not the
    /// task's fault. Dropping the future kills the command and its child processes.
    pub(super) async fn run(&self, task: &RunningTask) -> Option<Outcome> {
        if self.is_aborted() {
            return Some(Outcome::Released);
        }
        let advice = "`ferry work` needs --failure-tasks, and its command must check FERRY_TYPE";
        if let Some(declined) =
            task.decline_failure_task(advice).filter(|_| !self.options.takes_failure_tasks)
        {
            return Some(declined);
        }
        let Some(input) = input(task) else {
            return Some(failed("the payload is not valid base64", &[]));
        };
        let mut progress = ProgressFile::new(task, self.progress_files.as_deref());
        match self.spawn(task, progress.path()) {
            Ok(running) => Some(tokio::select! {
                outcome = self.supervise(running, task, input) => outcome,
                never = progress.watch() => match never {},
            }),
            Err(error) => {
                let name = self.options.command.first().cloned().unwrap_or_default();
                let advice = start_advice(name.as_ref(), &error);
                let message = format!("cannot run {}: {error}{advice}", name.to_string_lossy());
                // Concurrent runs fail for the same reason, so only the first error is reported.
                let _ = self.start_error.set(message);
                None
            }
        }
    }

    /// Passes the input to a command, and reads its output until it ends.
    async fn supervise(&self, mut running: Running, task: &RunningTask, input: Vec<u8>) -> Outcome {
        let child = running.child();
        let keep = if self.options.has_result { Keep::Result } else { Keep::Nothing };
        let mut stdout = Capture::new(child.stdout.take(), keep, LogWriter::new(task));
        let mut stderr = Capture::new(child.stderr.take(), Keep::Error, LogWriter::new(task));
        let stdin = child.stdin.take();
        let endless_output = async {
            stdout.read().await;
            if !stdout.is_endless() {
                std::future::pending::<()>().await;
            }
        };
        let other_streams = async {
            tokio::join!(stderr.read(), write(stdin, input));
            std::future::pending::<Infallible>().await
        };
        let end = tokio::select! {
            biased;
            () = signals::aborted(&self.stage) => End::Aborted,
            status = child.wait() => End::Exit(status),
            Some(limit) = self.time_limit() => End::TimeLimit(limit),
            () = endless_output => End::EndlessOutput,
            never = other_streams => match never {},
        };
        match end {
            // Another thread may have killed the command since the stage was checked.
            End::Exit(_) if self.is_aborted() => return task.give_up(),
            End::Exit(_) => {
                drop(running);
                let rest = async { tokio::join!(stdout.read(), stderr.read()) };
                // After this time, `close` reads the rest of the command's own output.
                let _ = tokio::time::timeout(LATE_OUTPUT_TIME, rest).await;
            }
            End::TimeLimit(_) | End::EndlessOutput | End::Aborted => running.kill().await,
        }
        stdout.close();
        stderr.close();
        match end {
            End::Exit(Ok(status)) if !status.success() => failed(&describe(status), stderr.kept()),
            End::Exit(Ok(_)) | End::EndlessOutput => match stdout.result() {
                Ok(result) => Outcome::Done(AckRequest { result, ..AckRequest::default() }),
                // A retry would repeat the effects of the command, and fail in the same way.
                Err(error) => Outcome::Failed(NackRequest {
                    error: Some(error),
                    dead: true,
                    ..NackRequest::default()
                }),
            },
            End::Exit(Err(error)) => {
                failed(&format!("unknown exit status: {error}"), stderr.kept())
            }
            End::TimeLimit(limit) => {
                let limit = limit.as_secs_f64();
                failed(&format!("killed after the time limit of {limit} seconds"), &[])
            }
            End::Aborted => task.give_up(),
        }
    }

    fn is_aborted(&self) -> bool {
        self.stage.borrow().exit_code().is_some()
    }

    /// Waits for the time limit and returns it. Returns `None` at once if there is none.
    async fn time_limit(&self) -> Option<Duration> {
        let limit = self.options.time_limit?;
        tokio::time::sleep(limit).await;
        Some(limit)
    }

    fn spawn(&self, task: &TaskDocument, progress: Option<&Path>) -> std::io::Result<Running> {
        let (name, arguments) =
            self.options.command.split_first().expect("the command line requires a command");
        let lease = task.lease.as_ref().map(|lease| lease.id.to_string()).unwrap_or_default();
        let token = task.lease.as_ref().map(|lease| lease.token.to_string()).unwrap_or_default();
        let deadline = self.options.time_limit.map(|limit| (output::now() + limit).to_string());
        let mut command = Command::new(name);
        command
            .args(arguments)
            .env("FERRY_TASK_ID", task.id.to_string())
            .env("FERRY_JOB_KEY", task.job_key())
            .env("FERRY_QUEUE", task.queue.as_str())
            .env("FERRY_TYPE", task.task_type.as_deref().filter(fits).unwrap_or_default())
            .env("FERRY_ATTEMPT", task.attempt.to_string())
            .env("FERRY_LEASE", &lease)
            .env("FERRY_LEASE_TOKEN", token)
            .env("FERRY_WORK_ID", self.processes.id().to_string())
            .env("FERRY_DEADLINE", deadline.unwrap_or_default())
            .env("FERRY_FIRING", output::cell(task.firing.as_ref().map(|firing| firing.at)))
            .envs(progress.map(|path| ("FERRY_PROGRESS", path)))
            .envs(label_variables(task))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        self.processes.spawn(&mut command, lease)
    }
}

/// Names the likely cause of an error whose own message misleads.
fn start_advice(program: &Path, error: &std::io::Error) -> &'static str {
    let name = program.to_string_lossy();
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::ENOEXEC) => "; a script must begin with a line such as #!/bin/sh",
        Some(Errno::EACCES) => "; make it executable with chmod +x",
        Some(Errno::ENOENT) if program.is_file() && !name.contains('/') => {
            "; write ./ before a file in this folder"
        }
        Some(Errno::ENOENT) if program.is_file() => {
            "; the program in its #! line does not exist, or that line ends with CRLF"
        }
        Some(Errno::ENOENT) if name.contains(' ') => "; to run a line of shell, use sh -c 'LINE'",
        _ => "",
    }
}

/// Returns the name of the variable for a label: `FERRY_LABEL_TEAM_NAME` for `team-name`.
fn label_name(key: &str) -> String {
    let allowed = |character: char| match character.is_ascii_alphanumeric() {
        true => character.to_ascii_uppercase(),
        false => '_',
    };
    ["FERRY_LABEL_"].into_iter().flat_map(str::chars).chain(key.chars().map(allowed)).collect()
}

/// Leaves out the labels whose variable would have a wrong value.
fn label_variables(task: &TaskDocument) -> impl Iterator<Item = (String, &str)> {
    let mut variables = BTreeMap::new();
    for (key, value) in &task.labels {
        let value = Some(value.as_str()).filter(fits);
        variables.entry(label_name(key)).and_modify(|it| *it = None).or_insert(value);
    }
    variables.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

/// A variable cannot contain a null character.
fn fits(value: &&str) -> bool {
    !value.contains('\0')
}

/// Returns the bytes for stdin, or `None` if the payload is not valid base64. A JSON string is
/// passed as plain text, so that a line given to `ferry enqueue` arrives unchanged.
fn input(task: &TaskDocument) -> Option<Vec<u8>> {
    match (&task.payload, &task.payload_base64) {
        (Some(json), _) => {
            let text = serde_json::from_str::<String>(json.get());
            Some(text.unwrap_or_else(|_| json.get().to_owned()).into_bytes())
        }
        (None, Some(_)) => task.payload_bytes(),
        (None, None) => Some(Vec::new()),
    }
}

/// Writes `bytes` and closes the pipe.
async fn write(stdin: Option<ChildStdin>, bytes: Vec<u8>) {
    if let Some(mut stdin) = stdin {
        // An error means that the command has not read all of its input, which is allowed.
        let _ = stdin.write_all(&bytes).await;
    }
}

/// The first line of the error contains the last line of stderr, which usually says what failed.
fn failed(reason: &str, stderr: &[u8]) -> Outcome {
    let stderr = String::from_utf8_lossy(stderr);
    let stderr = stderr.trim();
    let error = match stderr.rsplit_once('\n') {
        None if stderr.is_empty() => reason.to_owned(),
        None => format!("{reason}: {stderr}"),
        Some((_, last)) => format!("{reason}: {last}\n{stderr}"),
    };
    Outcome::Failed(NackRequest { error: Some(error), ..NackRequest::default() })
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => "unknown exit status".to_owned(),
    }
}

#[cfg(test)]
#[path = "program_tests.rs"]
mod tests;
