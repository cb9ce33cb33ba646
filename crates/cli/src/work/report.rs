//! Reports the output and the progress of a running command.

use std::convert::Infallible;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ferry_client::worker::RunningTask;
use ferry_types::limits::{LOG_BYTES_MAX, LOG_LINES_MAX, PROGRESS_BYTES_MAX};
use nix::fcntl::OFlag;

use crate::payload;

/// Time between two reads of a progress file.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// Adds the lines of an output stream to the log of a task.
pub(super) struct LogWriter<'a> {
    task: &'a RunningTask,
    /// The beginning of a line that has not ended.
    line: Vec<u8>,
}

impl<'a> LogWriter<'a> {
    pub(super) fn new(task: &'a RunningTask) -> Self {
        Self { task, line: Vec::new() }
    }

    pub(super) fn write(&mut self, chunk: &[u8]) {
        // The log keeps only the last lines, and a command can write millions in a second.
        let line_ends = chunk.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
        let skipped = line_ends.rev().nth(LOG_LINES_MAX).map_or(0, |(position, _)| position + 1);
        if skipped > 0 {
            self.line.clear();
        }
        for part in chunk[skipped..].split_inclusive(|byte| *byte == b'\n') {
            let free = LOG_BYTES_MAX - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(free)]);
            if part.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    fn end_line(&mut self) {
        self.task.log(String::from_utf8_lossy(self.line.trim_ascii_end()));
        self.line.clear();
    }
}

impl Drop for LogWriter<'_> {
    fn drop(&mut self) {
        if !self.line.is_empty() {
            self.end_line();
        }
    }
}

/// The file in which a command writes its progress. Deleted when the command has ended.
pub(super) struct ProgressFile<'a> {
    task: &'a RunningTask,
    /// `None` if there is no directory for temporary files.
    path: Option<PathBuf>,
    /// The content that was reported last.
    reported: String,
}

impl<'a> ProgressFile<'a> {
    pub(super) fn new(task: &'a RunningTask, directory: Option<&Path>) -> Self {
        let lease = task.lease.as_ref().map(|lease| lease.id);
        let path = directory.zip(lease).map(|(directory, lease)| directory.join(lease.to_string()));
        Self { task, path, reported: String::new() }
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Reports each change of the file until the future is dropped.
    pub(super) async fn watch(&mut self) -> Infallible {
        loop {
            tokio::time::sleep(READ_INTERVAL).await;
            self.read();
        }
    }

    /// Reports the content of the file if it has changed.
    fn read(&mut self) {
        // Without this flag, a named pipe in place of the file would block the worker.
        let open =
            |path| File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path);
        // Most commands do not create the file.
        let Some(file) = self.path().and_then(|path| open(path).ok()) else { return };
        let mut content = Vec::new();
        let length = file.take(PROGRESS_BYTES_MAX as u64 + 1).read_to_end(&mut content);
        let content = String::from_utf8_lossy(&content);
        let progress = content.trim();
        // The file is empty for a moment while the command replaces its content.
        if length.is_err() || progress.is_empty() || progress == self.reported {
            return;
        }
        if let Err(error) = self.task.progress(&payload::json(progress)) {
            self.task.log(error.to_string());
        }
        progress.clone_into(&mut self.reported);
    }
}

impl Drop for ProgressFile<'_> {
    fn drop(&mut self) {
        self.read();
        if let Some(path) = self.path() {
            // An error means that the file does not exist.
            let _ = fs::remove_file(path);
        }
    }
}
