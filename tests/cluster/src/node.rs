use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, waitpid};

use crate::binary::{ferry_command, process_id, send_signal, spawn_bound};
use crate::wait;

/// A `ferry serve` process with its folder. Dropping it kills the process.
pub struct Node {
    id: u64,
    folder: PathBuf,
    http: String,
    child: Option<Child>,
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
        Self { id, folder, http, child: None }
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
        command
    }

    /// Starts the node with `command`, which may set additional flags or run `ferry` in a shell.
    pub fn start_as(&mut self, mut command: Command) {
        assert!(!self.is_running(), "node {} is already running", self.id);
        let log = File::options().create(true).append(true).open(self.log_path());
        let log = log.expect("the test's folder is writable");
        command.env("NO_COLOR", "1");
        command.stdout(log.try_clone().expect("a file handle can be duplicated")).stderr(log);
        self.child = Some(spawn_bound(command));
    }

    /// Returns true if the process was started and has not ended.
    pub fn is_running(&mut self) -> bool {
        self.exit_status().is_none() && self.child.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.process().id()
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Errors are ignored, because this also runs while a failed test unwinds, and a second
            // panic would abort the process.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        send_signal(self.process(), Signal::SIGTERM);
    }

    /// Sends SIGHUP, as a terminal does when it is closed.
    pub fn hang_up(&self) {
        send_signal(self.process(), Signal::SIGHUP);
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    pub fn pause(&self) {
        send_signal(self.process(), Signal::SIGSTOP);
        waitpid(process_id(self.process()), Some(WaitPidFlag::WUNTRACED)).expect("it is a child");
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        send_signal(self.process(), Signal::SIGCONT);
    }

    /// Waits until the process has ended, without sending it a signal.
    pub async fn wait_exit(&mut self, timeout: Duration) -> ExitStatus {
        let what = format!("node {} to exit", self.id);
        let status = wait::for_value(&what, timeout, async || self.exit_status()).await;
        self.child = None;
        status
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

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    fn log_path(&self) -> PathBuf {
        self.folder.join("node.log")
    }

    fn process(&self) -> &Child {
        self.child.as_ref().expect("the node was started")
    }

    fn exit_status(&mut self) -> Option<ExitStatus> {
        let child = self.child.as_mut()?;
        child.try_wait().expect("a child can be waited for")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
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
