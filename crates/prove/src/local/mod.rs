//! A temporary cluster on this machine, and the faults that it can have.

mod disk;
mod network;

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use self::disk::Disk;
use self::network::Network;
use crate::{Error, FaultKind, Server, wait_for};

/// Time in which a cluster without faults must become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// With frequent snapshots and a short log, faults also interrupt snapshots and their transfer.
const SETTINGS: [&str; 4] =
    ["serve", "--cluster=prove", "--snapshot-entries=1000", "--log-entries-kept=100"];

/// A cluster whose nodes are child processes. Dropping it kills them and deletes their files.
pub struct LocalCluster {
    // Fields drop in order: the processes end before their disks are removed.
    nodes: Vec<Node>,
    disks: Vec<Disk>,
    network: Network,
    directory: TempDir,
}

struct Node {
    server: Server,
    command: Command,
    process: Option<Child>,
}

impl LocalCluster {
    /// Starts a cluster. The kernel kills its nodes when the calling thread ends.
    ///
    /// # Errors
    /// The cluster does not start, or `can_lose_power` is set without root privileges.
    pub async fn start(executable: &Path, nodes: u8, can_lose_power: bool) -> Result<Self, Error> {
        let failed = Error::cannot::<io::Error>("start a cluster");
        let directory =
            tempfile::Builder::new().prefix("ferry-prove-").tempdir().map_err(&failed)?;
        let mut cluster =
            Self { nodes: Vec::new(), disks: Vec::new(), network: Network::default(), directory };
        let mut members = Vec::new();
        for id in 1..=nodes {
            let (http, peer) = (address(7_300, id), address(7_400, id));
            let proxy = cluster.network.add(id.into(), peer).await.map_err(&failed)?;
            members.push(format!("{id}@http://{http}@{proxy}"));
            let folder = cluster.directory.path().join(format!("node-{id}"));
            if can_lose_power {
                let cannot_mount = Error::cannot("mount a disk, which needs root privileges");
                cluster.disks.push(Disk::create(folder.clone()).map_err(cannot_mount)?);
            }
            let mut command = serve(executable, &folder).map_err(&failed)?;
            command.args([format!("--node={id}"), format!("--http-listen={http}")]);
            command.args([format!("--peer-listen={peer}"), format!("--peer-advertise={proxy}")]);
            let server = Server::new(id.into(), &format!("http://{http}"), None, None)?;
            cluster.nodes.push(Node { server, command, process: None });
        }
        for node in &mut cluster.nodes {
            node.command.args(["--members", &members.join(";")]);
            node.start().map_err(&failed)?;
        }
        Ok(cluster)
    }

    /// Stops the nodes without deleting their logs and data. Returns the directory with these files.
    pub fn keep_files(mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }

    pub(crate) fn servers(&self) -> Vec<Server> {
        self.nodes.iter().map(|node| node.server.clone()).collect()
    }

    /// Returns the faults that a run repeats, in order.
    pub(crate) fn faults(&self) -> &'static [FaultKind] {
        use FaultKind::{CutOff, Frozen, Killed, PowerLost};
        if self.disks.is_empty() { &[Killed, Frozen, Killed, CutOff, Killed] } else { &[PowerLost] }
    }

    /// Waits until all nodes are ready and agree on the leader. Returns its id.
    pub(crate) async fn wait_for_leader(&self) -> Result<u64, Error> {
        wait_for("all nodes to follow one leader", READY_TIMEOUT, async || {
            let mut leaders = Vec::new();
            for Node { server, .. } in &self.nodes {
                server.get("/readyz").await.ok()?;
                leaders.push(server.get("/v1/cluster").await.ok()?["leader"].as_u64()?);
            }
            leaders.iter().all(|leader| *leader == leaders[0]).then_some(leaders[0])
        })
        .await
    }

    /// Waits until all nodes have applied the same entries. Returns the digests of their states.
    pub(crate) async fn digests(&self) -> Result<Vec<String>, Error> {
        wait_for("all nodes to reach the same log index", READY_TIMEOUT, async || {
            let mut digests = Vec::new();
            for node in &self.nodes {
                digests.push(node.server.get("/v1/cluster/digest").await.ok()?);
            }
            let have_one_index = digests.iter().all(|it| it["index"] == digests[0]["index"]);
            have_one_index.then(|| digests.iter().map(|it| it["digest"].to_string()).collect())
        })
        .await
    }

    /// Causes a fault of a node. A power loss affects all nodes, and they restart at once.
    pub(crate) fn cause(&mut self, kind: FaultKind, id: u64) -> io::Result<()> {
        match kind {
            FaultKind::Killed => self.node(id).signal(Signal::SIGKILL),
            FaultKind::Terminated => self.node(id).signal(Signal::SIGTERM),
            FaultKind::Frozen => self.node(id).signal(Signal::SIGSTOP),
            FaultKind::CutOff => {
                self.network.cut_off(Some(id));
                Ok(())
            }
            FaultKind::PowerLost => {
                self.nodes.iter().try_for_each(|node| node.signal(Signal::SIGKILL))?;
                self.nodes.iter_mut().try_for_each(Node::wait)?;
                self.disks.iter().try_for_each(Disk::lose_power)?;
                self.nodes.iter_mut().try_for_each(Node::start)
            }
        }
    }

    pub(crate) fn repair(&mut self, kind: FaultKind, id: u64) -> io::Result<()> {
        match kind {
            FaultKind::Killed | FaultKind::Terminated => self.node(id).start()?,
            FaultKind::Frozen => self.node(id).signal(Signal::SIGCONT)?,
            FaultKind::CutOff => self.network.cut_off(None),
            FaultKind::PowerLost => {}
        }
        Ok(())
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.server.id == id).expect("the id is that of a member")
    }
}

impl Node {
    fn start(&mut self) -> io::Result<()> {
        self.wait()?;
        self.process = Some(self.command.spawn()?);
        Ok(())
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(process) = &self.process else { return Ok(()) };
        Ok(kill(Pid::from_raw(process.id().cast_signed()), signal)?)
    }

    /// Waits until the process has ended.
    fn wait(&mut self) -> io::Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.wait().map(drop))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Neither fails for a child that has not been waited for.
        let _ = self.signal(Signal::SIGKILL).and_then(|()| self.wait());
    }
}

/// Returns a loopback address that depends on the process id, so that several runs can use the same
/// ports.
fn address(ports: u16, node: u8) -> SocketAddr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    (Ipv4Addr::new(127, high + 1, middle, low), ports + u16::from(node)).into()
}

fn serve(executable: &Path, folder: &Path) -> io::Result<Command> {
    let log = File::create(folder.with_extension("log"))?;
    let mut command = Command::new(executable);
    // The environment may contain the settings of a real node.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"FERRY_") {
            command.env_remove(name);
        }
    }
    command.args(SETTINGS).arg("--data-dir").arg(folder.join("data"));
    // A separate process group, so that Ctrl-C only reaches this process.
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).process_group(0);
    ferry_bench::die_with_parent(&mut command);
    Ok(command)
}
