use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ferry_bench::RequestError;
use ferry_local_cluster::{Process, Signal, log_to};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The server processes of a cluster, which are killed when the value is dropped.
pub(crate) struct Nodes(Mutex<Vec<Node>>);

struct Node {
    command: Command,
    process: Process,
}

impl Nodes {
    /// Prepares nodes without starting them.
    pub(crate) fn new(commands: impl IntoIterator<Item = Command>) -> Self {
        let nodes =
            commands.into_iter().map(|command| Node { command, process: Process::default() });
        Self(Mutex::new(nodes.collect()))
    }

    /// Returns a command whose output is appended to `log`.
    pub(crate) fn command(program: &Path, log: &Path) -> Result<Command, RequestError> {
        let fail = |error| RequestError::new(format!("cannot write {}: {error}", log.display()));
        let mut command = Command::new(program);
        log_to(command.stdin(Stdio::null()), log).map_err(fail)?;
        Ok(command)
    }

    pub(crate) fn start(&self, index: usize) -> Result<(), RequestError> {
        let mut nodes = self.nodes();
        let node = &mut nodes[index];
        let fail = |error| RequestError::new(format!("cannot start node {}: {error}", index + 1));
        node.process.start(&mut node.command).map_err(fail)
    }

    pub(crate) fn start_all(&self) -> Result<(), RequestError> {
        (0..self.count()).try_for_each(|index| self.start(index))
    }

    /// Kills a node without waiting until it has exited.
    pub(crate) fn kill(&self, index: usize) {
        self.nodes()[index].process.signal(Signal::SIGKILL);
    }

    pub(crate) fn freeze(&self, index: usize) {
        self.nodes()[index].process.signal(Signal::SIGSTOP);
    }

    /// Kills a node and waits until it has exited.
    pub(crate) fn stop(&self, index: usize) {
        self.nodes()[index].process.kill();
    }

    pub(crate) fn count(&self) -> usize {
        self.nodes().len()
    }

    /// Returns the process ids of all nodes that were started and not stopped since.
    pub(crate) fn processes(&self) -> Vec<u32> {
        self.nodes().iter().filter_map(|node| node.process.id()).collect()
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<Node>> {
        // No panic can leave the list in an invalid state.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Repeats `attempt` until it succeeds.
///
/// # Errors
/// If it does not succeed in time. The message contains the last error.
pub(crate) async fn retry<T, F>(
    what: &str,
    timeout: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, RequestError>
where
    F: Future<Output = Result<T, RequestError>>,
{
    let deadline = Instant::now() + timeout;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() > deadline => {
                return Err(RequestError::new(format!("{what} took too long: {error}")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
