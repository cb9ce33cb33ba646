//! Ends commands together with all processes that they have started.
//!
//! Each command has its own process group. Its children may leave the group, as `timeout` and
//! `setsid` do, and may lose their parent. They are then recognized by a variable that they have
//! inherited (`search`). If the worker cannot kill them, another process does (`guardian`).

mod guardian;
mod search;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::num::ParseIntError;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::{Arc, mpsc};

use tokio::process::{Child, Command};
use tokio::sync::oneshot;

pub(super) use guardian::guard;
use guardian::{Entry, Groups};

const ID_VARIABLE: &str = "FERRY_WORK_ID";
const LEASE_VARIABLE: &str = "FERRY_LEASE";

/// A random number that identifies one run of `ferry work`.
#[derive(Clone, Copy, Debug)]
pub(super) struct WorkId(u64);

impl WorkId {
    /// Returns the path of the directory for temporary files.
    pub(super) fn directory(self) -> PathBuf {
        std::env::temp_dir().join(format!("ferry-work-{self}"))
    }

    /// Returns true if a process with this environment descends from a command of this run.
    fn marks(self, environment: &[u8]) -> bool {
        search::variable(environment, ID_VARIABLE) == Some(self.to_string().as_bytes())
    }
}

impl fmt::Display for WorkId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl FromStr for WorkId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// Starts and kills the commands of a worker.
pub(super) struct Processes {
    id: WorkId,
    groups: Arc<Groups>,
    kills: mpsc::Sender<Started>,
}

/// A command that has been started.
struct Started {
    child: Child,
    lease: String,
    _entry: Entry,
    /// Dropped after the command has been killed.
    killed: Option<oneshot::Sender<()>>,
}

/// A running command. If it is dropped before its exit, it is killed with all its descendants.
pub(super) struct Running {
    /// `None` only while the value is dropped.
    started: Option<Started>,
    kills: mpsc::Sender<Started>,
}

impl Processes {
    pub(super) fn new() -> io::Result<Self> {
        let id = WorkId(getrandom::u64()?);
        let (kills, requests) = mpsc::channel();
        std::thread::Builder::new().spawn(move || kill_commands(id, &requests))?;
        Ok(Self { id, groups: Arc::new(Groups::new()?), kills })
    }

    pub(super) const fn id(&self) -> WorkId {
        self.id
    }

    /// Starts the guardian. It acts once the returned value is dropped, or this process ends.
    pub(super) fn start_guardian(&self) -> io::Result<std::process::Child> {
        guardian::start(self.id, &self.groups)
    }

    /// Starts a command. Its environment must have [`ID_VARIABLE`] and [`LEASE_VARIABLE`].
    pub(super) fn spawn(&self, command: &mut Command, lease: String) -> io::Result<Running> {
        // With a separate process group, Ctrl-C reaches only the worker.
        let child = command.process_group(0).spawn()?;
        let entry = self.groups.add(group(&child).unwrap_or(0));
        let started = Started { child, lease, _entry: entry, killed: None };
        Ok(Running { started: Some(started), kills: self.kills.clone() })
    }

    /// Kills the running commands, and all processes that any command has started. Blocks.
    pub(super) fn kill_all(&self) {
        search::kill(&self.groups.all(), |environment| self.id.marks(environment));
    }
}

impl Running {
    pub(super) fn child(&mut self) -> &mut Child {
        &mut self.started().child
    }

    /// Kills the command with all its descendants, and waits until they have got the signal.
    pub(super) async fn kill(mut self) {
        let (killed, dropped) = oneshot::channel();
        self.started().killed = Some(killed);
        drop(self);
        let _ = dropped.await;
    }

    fn started(&mut self) -> &mut Started {
        self.started.as_mut().expect("only `drop` takes the command")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(started) = self.started.take().filter(|started| started.child.id().is_some()) {
            // The thread runs as long as there is a sender.
            let _ = self.kills.send(started);
        }
    }
}

/// Returns the process group of a command, or `None` after its exit, when the id may be reused.
fn group(child: &Child) -> Option<i32> {
    child.id().and_then(|id| i32::try_from(id).ok())
}

/// Kills the commands that arrive. A search reads all processes of the machine, so it has its own
/// thread, and serves all commands that wait.
fn kill_commands(id: WorkId, requests: &mpsc::Receiver<Started>) {
    while let Ok(first) = requests.recv() {
        let commands: Vec<Started> = [first].into_iter().chain(requests.try_iter()).collect();
        let groups: Vec<i32> = commands.iter().filter_map(|it| group(&it.child)).collect();
        let leases: BTreeSet<&[u8]> = commands.iter().map(|it| it.lease.as_bytes()).collect();
        search::kill(&groups, |environment| {
            let lease = search::variable(environment, LEASE_VARIABLE);
            lease.is_some_and(|lease| leases.contains(lease)) && id.marks(environment)
        });
    }
}
