use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use ferry_local_cluster::{Process, Signal, log_to, send_signal, wait_until_ready};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;

use crate::binary::ferry_command;
use crate::wait;

/// A `ferry serve` process with its folder. Dropping it kills the process.
pub struct Node {
    id: u64,
    folder: PathBuf,
    http: String,
    process: Process,
}

impl Node {
    /// Writes the configuration of a node without starting it.
    pub(crate) fn new(id: u64, folder: PathBuf, http: String, config: &str) -> Self {
        fs::create_dir_all(&folder).expect("the test's folder is writable");
        let node = Self::configured(id, folder, http);
        fs::write(node.config(), config).expect("the test's folder is writable");
        node
    }

    /// Returns a node whose folder already contains its configuration.
    pub(crate) fn configured(id: u64, folder: PathBuf, http: String) -> Self {
        Self { id, folder, http, process: Process::default() }
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    /// The base URL of the node's API.
    pub fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// The path of the node's configuration file.
    pub fn config(&self) -> PathBuf {
        self.folder.join("ferry.toml")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Returns the output of all runs of the node so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Starts the process without waiting until it is ready.
    pub fn start(&mut self) {
        self.start_as(self.command());
    }

    /// Returns the command that starts the node.
    pub fn command(&self) -> Command {
        let mut command = ferry_command(&["serve", "--config"]);
        command.arg(self.config());
        // On any machine, the tests cover nodes with one thread and with several.
        command.env("FERRY_WORKER_THREADS", if self.id % 2 == 1 { "3" } else { "1" });
        command
    }

    /// Starts the node with `command`, which may set additional flags or run `ferry` in a shell.
    pub fn start_as(&mut self, mut command: Command) {
        assert!(!self.is_running(), "node {} is already running", self.id);
        command.env("NO_COLOR", "1");
        log_to(&mut command, &self.log_path()).expect("the test's folder is writable");
        self.process.start(&mut command).expect("the executable can be started");
    }

    /// Returns true if the process was started and has not ended.
    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    pub fn pid(&self) -> u32 {
        self.process.id().expect("the node is running")
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::SIGTERM);
    }

    /// Sends SIGHUP, as a terminal does when it is closed.
    pub fn hang_up(&self) {
        self.signal(Signal::SIGHUP);
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
        let pid = Pid::from_raw(self.pid().cast_signed());
        waitpid(pid, Some(WaitPidFlag::WUNTRACED)).expect("it is a child");
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Waits until the process has ended, without sending it a signal.
    pub async fn wait_exit(&mut self, timeout: Duration) -> ExitStatus {
        let what = format!("node {} to exit", self.id);
        wait::for_value(&what, timeout, async || self.process.exit_status()).await
    }

    /// Waits until the process has ended, and checks that it printed an error message without a
    /// panic or a backtrace. Returns the output after the first `log_length` bytes.
    pub async fn wait_error_exit(&mut self, log_length: usize, timeout: Duration) -> String {
        let status = self.wait_exit(timeout).await;
        let output = self.log().split_off(log_length);
        assert_eq!(status.signal(), None, "the node ended with {status}:\n{output}");
        assert_ne!(status.code(), Some(0), "the node ended without an error:\n{output}");
        assert!(!output.contains("panicked at"), "the node panicked:\n{output}");
        assert!(!output.contains("stack backtrace"), "the node printed a backtrace:\n{output}");
        assert!(!output.trim().is_empty(), "the node printed no reason");
        output
    }

    /// Deletes the data directory.
    pub fn wipe(&mut self) {
        assert!(!self.is_running(), "node {} is running", self.id);
        fs::remove_dir_all(self.data_dir()).expect("the test's folder is writable");
    }

    pub(crate) async fn wait_ready(&mut self) {
        let url = self.url();
        if let Err(error) = wait_until_ready(&mut self.process, &url, wait::TIMEOUT).await {
            panic!("node {}: {error}; its log:\n{}", self.id, self.log());
        }
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join("node.log")
    }

    fn signal(&self, signal: Signal) {
        send_signal(self.pid(), signal).expect("the process exists");
    }
}

/// Returns all files under `dir` with their sizes in bytes, ordered by path.
pub fn files_under(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut files = Vec::new();
    let mut folders = vec![dir.to_owned()];
    while let Some(folder) = folders.pop() {
        // A running node may delete this snapshot or log segment at any time.
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for entry in entries.flatten() {
            match entry.metadata() {
                Ok(meta) if meta.is_dir() => folders.push(entry.path()),
                Ok(meta) => files.push((entry.path(), meta.len())),
                Err(_) => {}
            }
        }
    }
    files.sort();
    files
}

/// Returns the total size of all files under `dir`, in bytes.
pub fn bytes_under(dir: &Path) -> u64 {
    files_under(dir).iter().map(|(_, bytes)| bytes).sum()
}

/// Returns the log segments of a node with their sizes in bytes, oldest first, excluding spare
/// ones.
pub fn log_segments(data_dir: &Path) -> Vec<(PathBuf, u64)> {
    let is_segment = |(path, _): &(PathBuf, u64)| {
        let is_spare =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"spare-"));
        path.parent().is_some_and(|folder| folder.ends_with("segments")) && !is_spare
    };
    files_under(data_dir).into_iter().filter(is_segment).collect()
}
