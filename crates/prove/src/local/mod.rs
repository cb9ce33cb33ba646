//! A temporary cluster on this machine, and the faults that it can have.

mod disk;
mod faults;
mod namespaces;
mod proxies;

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use self::disk::Disk;
use self::namespaces::Namespaces;
use self::proxies::Proxies;
use crate::{Error, FaultKind, Server};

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
    /// The faults that a run repeats, in order.
    pub(crate) faults: Vec<FaultKind>,
}

enum Network {
    Proxies(Proxies),
    Namespaces(Namespaces),
}

struct Node {
    server: Server,
    command: Command,
    process: Option<Child>,
    /// The file with the error of the clock, in seconds.
    clock: PathBuf,
}

impl LocalCluster {
    /// Starts a cluster that can have these faults. It must be used on the calling thread, and the
    /// kernel kills its nodes when that thread ends.
    ///
    /// # Errors
    /// The cluster does not start, or a fault needs privileges or programs that are missing.
    pub async fn start(
        executable: &Path,
        nodes: u8,
        faults: Vec<FaultKind>,
    ) -> Result<Self, Error> {
        use FaultKind::{DiskFull, DiskHung, DiskSlow, PowerLost};
        let failed = Error::cannot::<io::Error>("start a cluster");
        let directory =
            tempfile::Builder::new().prefix("ferry-prove-").tempdir().map_err(&failed)?;
        let network = if faults.contains(&FaultKind::Firewalled) {
            let failed =
                Error::cannot("create a firewall, which needs nftables and root privileges");
            Network::Namespaces(Namespaces::new().map_err(failed)?)
        } else {
            Network::Proxies(Proxies::default())
        };
        let has_disks =
            faults.iter().any(|it| matches!(it, PowerLost | DiskHung | DiskSlow | DiskFull));
        let mut cluster = Self { nodes: Vec::new(), disks: Vec::new(), network, directory, faults };
        let mut members = Vec::new();
        for id in 1..=nodes {
            let folder = cluster.directory.path().join(format!("node-{id}"));
            if has_disks {
                let cannot_mount = Error::cannot("mount a disk, which needs root privileges");
                cluster.disks.push(Disk::create(folder.clone()).map_err(cannot_mount)?);
            }
            members.push(cluster.add_node(id, executable, &folder).await.map_err(&failed)?);
        }
        for node in &mut cluster.nodes {
            node.command.args(["--members", &members.join(";")]);
            node.start(&cluster.network).map_err(&failed)?;
        }
        Ok(cluster)
    }

    /// Prepares a node. Returns its part of the setting `members`.
    async fn add_node(&mut self, id: u8, executable: &Path, folder: &Path) -> io::Result<String> {
        let (mut command, clock) = (serve(executable, folder)?, folder.with_extension("clock"));
        let (mut http, mut peer) = (address(7_300, id), address(7_400, id));
        let advertised = match &mut self.network {
            Network::Proxies(proxies) => proxies.add(id.into(), peer).await?,
            Network::Namespaces(namespaces) => {
                http.set_ip(namespaces.add(id)?.into());
                peer.set_ip(http.ip());
                command.args(["--allow-plaintext", "--allow-anonymous"]);
                peer
            }
        };
        command.args([format!("--node={id}"), format!("--http-listen={http}")]);
        command.args([format!("--peer-listen={peer}"), format!("--peer-advertise={advertised}")]);
        if self.faults.contains(&FaultKind::ClockJumped) {
            use_fake_clock(&mut command, &clock)?;
        }
        let server = Server::new(id.into(), &format!("http://{http}"), None, None);
        let server = server.map_err(io::Error::other)?;
        self.nodes.push(Node { server, command, process: None, clock });
        Ok(format!("{id}@http://{http}@{advertised}"))
    }

    /// Stops the nodes without deleting their logs and data. Returns the directory with these files.
    pub fn keep_files(mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }

    pub(crate) fn servers(&self) -> Vec<Server> {
        self.nodes.iter().map(|node| node.server.clone()).collect()
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for disk in &self.disks {
            // Fails unless the disk is frozen.
            let _ = disk.thaw();
        }
    }
}

impl Node {
    fn start(&mut self, network: &Network) -> io::Result<()> {
        self.wait()?;
        self.process = Some(match network {
            Network::Proxies(_) => self.command.spawn()?,
            Network::Namespaces(all) => all.inside(self.server.id, || self.command.spawn())?,
        });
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

fn use_fake_clock(command: &mut Command, clock: &Path) -> io::Result<()> {
    let (source, library) = (clock.with_extension("c"), clock.with_extension("so"));
    fs::write(&source, include_str!("clock.c"))?;
    run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]))?;
    command.env("LD_PRELOAD", library).env("CLOCK_ERROR_FILE", clock);
    fs::write(clock, "0")
}

fn run(command: &mut Command) -> io::Result<()> {
    let message = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("{}: {error}", command.get_program().display()),
    };
    Err(io::Error::other(message))
}
