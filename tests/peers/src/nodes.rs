use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ferry_bench::{RequestError, die_with_parent};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The server processes of a cluster, which are killed when the value is dropped.
pub(crate) struct Nodes(Mutex<Vec<Node>>);

struct Node {
    command: Command,
    child: Option<Child>,
}

impl Nodes {
    /// Prepares nodes without starting them.
    pub(crate) fn new(commands: impl IntoIterator<Item = Command>) -> Self {
        let nodes = commands.into_iter().map(|command| Node { command, child: None });
        Self(Mutex::new(nodes.collect()))
    }

    /// Returns a command whose output is appended to `log`. The kernel kills the process when this
    /// one ends.
    pub(crate) fn command(program: &Path, log: &Path) -> Result<Command, RequestError> {
        let fail = |error| RequestError::new(format!("cannot write {}: {error}", log.display()));
        let file = File::options().create(true).append(true).open(log).map_err(fail)?;
        let copy = file.try_clone().map_err(fail)?;
        let mut command = Command::new(program);
        command.stdin(Stdio::null()).stdout(file).stderr(copy);
        die_with_parent(&mut command);
        Ok(command)
    }

    pub(crate) fn start(&self, index: usize) -> Result<(), RequestError> {
        let mut nodes = self.nodes();
        let node = &mut nodes[index];
        let fail = |error| RequestError::new(format!("cannot start node {}: {error}", index + 1));
        node.child = Some(node.command.spawn().map_err(fail)?);
        Ok(())
    }

    pub(crate) fn start_all(&self) -> Result<(), RequestError> {
        (0..self.count()).try_for_each(|index| self.start(index))
    }

    /// Kills a node without waiting until it has exited.
    pub(crate) fn kill(&self, index: usize) {
        if let Some(child) = &mut self.nodes()[index].child {
            // An error means that the process has already exited.
            let _ = child.kill();
        }
    }

    /// Kills a node and waits until it has exited.
    pub(crate) fn stop(&self, index: usize) {
        self.kill(index);
        if let Some(mut child) = self.nodes()[index].child.take() {
            let _ = child.wait();
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.nodes().len()
    }

    /// Returns the process ids of all nodes that were started and not stopped since.
    pub(crate) fn processes(&self) -> Vec<u32> {
        self.nodes().iter().filter_map(|node| Some(node.child.as_ref()?.id())).collect()
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<Node>> {
        // No panic can leave the list in an invalid state.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        (0..self.count()).for_each(|index| self.stop(index));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_nodes_exit_and_can_be_restarted() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let mut command = Nodes::command("tail".as_ref(), &folder.path().join("log"))
            .expect("the folder is writable");
        command.args(["-f", "/dev/null"]);
        let nodes = Nodes::new([command]);
        nodes.start_all().expect("tail exists");
        let first = nodes.processes();
        assert_eq!(first.len(), 1);
        nodes.stop(0);
        assert!(nodes.processes().is_empty());
        assert!(!Path::new(&format!("/proc/{}", first[0])).exists());
        nodes.start(0).expect("tail exists");
        assert_eq!(nodes.processes().len(), 1);
    }
}
