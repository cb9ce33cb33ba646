//! The nodes of a run, and a supervisor that restarts them as systemd would.

use std::cell::{RefCell, RefMut};
use std::convert::Infallible;
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use ferry_prove::{Error, Server, common_leader};
use ferry_server::{Config, ConfigSource};
use tokio::time::sleep;

use crate::faults::Clocks;
use crate::kernel::{self, HostId, ProcessId, address_of};
use crate::{random, timeline};

/// Interval at which the supervisor and the operator look at the cluster.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Cluster {
    /// In the order of their hosts, beginning with host 1.
    pub(crate) servers: Vec<Server>,
    nodes: Vec<RefCell<Node>>,
    /// Settings of all nodes.
    settings: Vec<(&'static str, String)>,
    pub(crate) clocks: Clocks,
}

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) format_level: u32,
    /// Number of faults that prevent a restart.
    pub(crate) holds: usize,
    /// Number of current faults that allow the node to stop.
    pub(crate) reasons_to_stop: usize,
    /// True if a fault has changed its files.
    pub(crate) is_damaged: bool,
    pub(crate) process: Option<Process>,
    directory: PathBuf,
    /// Number of times that the files were copied.
    copies: usize,
}

pub(crate) struct Process {
    pub(crate) id: ProcessId,
    /// True if the node had a reason to stop at any time since this process started.
    pub(crate) may_stop: bool,
    /// Receives the error with which the process ends.
    error: mpsc::Receiver<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    Kill,
    PowerLoss,
}

impl Node {
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.directory.join(self.copies.to_string())
    }
}

impl Cluster {
    /// Starts a cluster with random hardware and random settings.
    pub(crate) fn start(directory: PathBuf, size: usize, archives: bool) -> Result<Self, Error> {
        let (latency, sync_time) = (random::millis(1..32), random::millis(1..64));
        let distance = Duration::from_millis(random::pick(&[0, 0, 0, 0, 20, 75]));
        tracing::info!(
            "{size} nodes, {distance:?} apart; packets take up to {latency:.0?} more, syncs up to {sync_time:.0?}"
        );
        kernel::with(|kernel| {
            kernel.network.latency_max = latency;
            kernel.network.distance = distance;
            kernel.hosts.iter_mut().for_each(|host| host.disk.sync_time_max = sync_time);
        });
        // The newest features need the newest level on all nodes, which chance alone rarely gives.
        let (oldest, newest) = ferry_core::FORMAT_LEVELS.into_inner();
        let levels = Vec::from_iter(random::pick(&[oldest, newest])..=newest);
        let node = |host: HostId| {
            let directory = directory.join(format!("host-{host}"));
            let format_level = random::pick(&levels);
            let node = Node { id: host as u64, format_level, directory, ..Node::default() };
            fs::create_dir_all(node.data_dir()).expect("there is enough memory");
            RefCell::new(node)
        };
        let server = |host| Server::new(host as u64, &url(host), None, None);
        let cluster = Self {
            servers: (1..=size).map(server).collect::<Result<_, _>>()?,
            nodes: (1..=size).map(node).collect(),
            settings: vec![
                ("cluster", "simulation".into()),
                ("heartbeat_ms", random::pick(&["150", "250", "250"]).into()),
                ("leader_silence_ms", random::pick(&["0", "300", "300"]).into()),
                ("snapshot_entries", random::pick(&["40", "150", "150", "5000"]).into()),
                ("log_entries_kept", random::pick(&["0", "5", "50"]).into()),
                ("memory_retention_ms", if archives { "0" } else { "3600000" }.into()),
                ("idempotency_retention_ms", "3600000".into()),
            ],
            clocks: Clocks::default(),
        };
        cluster.hosts().into_iter().for_each(|host| cluster.start_node(host));
        Ok(cluster)
    }

    pub(crate) fn hosts(&self) -> Vec<HostId> {
        (1..=self.nodes.len()).collect()
    }

    pub(crate) fn node(&self, host: HostId) -> RefMut<'_, Node> {
        self.nodes[host - 1].borrow_mut()
    }

    pub(crate) fn server(&self, host: HostId) -> &Server {
        &self.servers[host - 1]
    }

    pub(crate) async fn wait_until_healthy(&self) {
        while common_leader(&self.servers).await.is_none() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Restarts nodes that have stopped.
    pub(crate) async fn supervise(&self) -> Infallible {
        loop {
            sleep(2 * CHECK_INTERVAL).await;
            for host in self.hosts() {
                if self.has_stopped(host) {
                    self.crash(host, Crash::Kill);
                }
                self.start_node(host);
            }
        }
    }

    /// Returns true if the node has ended with an error. Fails the run if no fault explains this.
    fn has_stopped(&self, host: HostId) -> bool {
        let Node { process: Some(process), is_damaged, .. } = &*self.node(host) else {
            return false;
        };
        let Ok(error) = process.error.try_recv() else { return false };
        let is_wrong = error.contains("differs from") || (error.contains("corrupt") && !is_damaged);
        if is_wrong || !process.may_stop {
            timeline::fail(format!("the node on host {host} stopped: {error}"));
        }
        true
    }

    pub(crate) fn crash(&self, host: HostId, crash: Crash) {
        self.has_stopped(host);
        match crash {
            Crash::Kill => tracing::info!("the node on host {host} is killed"),
            Crash::PowerLoss => tracing::info!("host {host} loses power"),
        }
        let mut node = self.node(host);
        let from = node.data_dir();
        node.copies += 1;
        let copied = kernel::with(|kernel| {
            if crash == Crash::PowerLoss {
                kernel.turn_off(host);
            }
            if let Some(process) = node.process.take() {
                kernel.kill(process.id);
            }
            let (to, random) = (node.data_dir(), kernel.random.fork());
            match crash {
                Crash::Kill => kernel.files.copy_after_kill(&from, &to),
                Crash::PowerLoss => kernel.files.copy_after_power_loss(&from, &to, random),
            }
        });
        copied.expect("there is enough memory");
    }

    /// Starts a node, unless it is running or a fault prevents this.
    pub(crate) fn start_node(&self, host: HostId) {
        let mut node = self.node(host);
        if node.process.is_some() || node.holds > 0 {
            return;
        }
        let (config, level) = (self.config(host, &node), node.format_level);
        let (sender, error) = mpsc::channel();
        let id = kernel::spawn(host, move || serve(config, level, &sender));
        node.process = Some(Process { id, may_stop: node.reasons_to_stop > 0, error });
    }

    fn config(&self, host: HostId, node: &Node) -> Config {
        let member = |host| format!("{host}@{}@{}", url(host), peer_address(host));
        let members: Vec<_> = self.hosts().into_iter().map(member).collect();
        let is_founder = node.id == host as u64;
        let own = [
            ("node", node.id.to_string()),
            ("data_dir", node.data_dir().display().to_string()),
            ("http_listen", format!("{}:7101", address_of(host))),
            ("peer_listen", peer_address(host)),
            // The default would make a run depend on the machine.
            ("worker_threads", "1".into()),
            if is_founder { ("members", members.join(";")) } else { ("join", "true".into()) },
        ];
        let flags = own.iter().chain(&self.settings);
        let flags = flags.map(|(name, value)| (name.to_string(), value.clone())).collect();
        Config::load(&ConfigSource { file: None, flags }, []).expect("the settings are valid")
    }
}

pub(crate) fn url(host: HostId) -> String {
    format!("http://{}:7101", address_of(host))
}

pub(crate) fn peer_address(host: HostId) -> String {
    format!("{}:7201", address_of(host))
}

/// Acts like `ferry serve`, but with small files and frequent comparisons of the states.
fn serve(config: Config, format_level: u32, errors: &mpsc::Sender<String>) {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(config.worker_threads).enable_all().build();
    let runtime = runtime.expect("the simulation provides all resources");
    let node = ferry_server::run_with(config, |options| {
        options.log.segment_bytes = random::pick(&[8 << 10, 32 << 10]);
        options.log.cache_bytes = random::pick(&[0, 1 << 20]);
        options.memtable_bytes = random::pick(&[32 << 10, 1 << 20]);
        options.state_check_interval = Duration::from_secs(45);
        options.format_levels = *ferry_core::FORMAT_LEVELS.start()..=format_level;
    });
    let error = runtime.block_on(Box::pin(node)).expect_err("nobody sends signals");
    tracing::info!("node stopped: {error}");
    // The receiver is gone if the process was killed in the meantime.
    let _ = errors.send(error.to_string());
    kernel::with(|kernel| kernel.kill(kernel.process().expect("this is a thread of a node")));
    std::thread::park();
}
