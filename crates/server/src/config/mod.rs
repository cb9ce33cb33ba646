//! The configuration of a node. [`KEYS`] lists all settings.

mod keys;
mod protection;
mod source;
mod threads;
mod value;

pub use keys::{ConfigKey, Fallback, KEYS, Kind};
pub use protection::Protection;
pub(crate) use protection::{Digest, operator_keys_in};
pub use source::{ConfigProblem, ConfigProblems, ConfigSource};
pub use threads::default_worker_threads;
pub(crate) use value::{is_address, is_url};

use std::path::PathBuf;
use std::time::Duration;

use ferry_core::FORMAT_LEVELS;
use ferry_core::command::TableLimits;
use ferry_replica::{Bootstrap, LogOptions, RejectedEntry, ReplicaOptions, StateOptions};
use ferry_tls::Certificates;
use ferry_types::{ClusterId, NodeAddress, NodeId};

use self::source::Values;
use self::value::{Value, host_names};

/// Interval at which the nodes compare their states. Each check reads the whole state from disk.
const STATE_CHECK_INTERVAL: Duration = Duration::from_secs(6 * 3_600);

#[derive(Clone, Debug)]
pub struct Config {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The directory for the log, the state and the snapshots.
    pub data_dir: PathBuf,
    /// `host:port` on which the HTTP API listens.
    pub http_listen: String,
    /// Names that clients may send as `Host`, besides IP addresses, `localhost` and the names of
    /// the nodes.
    pub http_hosts: Vec<String>,
    /// `host:port` on which the node listens for other nodes.
    pub peer_listen: String,
    /// The addresses at which clients and other nodes reach this node.
    pub address: NodeAddress,
    pub protection: Protection,
    /// Determines if a node with an empty data directory founds a cluster or joins one.
    pub bootstrap: Bootstrap,
    /// True if enqueuing into a queue that does not exist creates it.
    pub auto_create_queues: bool,
    /// Time for which the response for an `Idempotency-Key` is stored.
    pub idempotency_retention: Duration,
    pub table_limits: TableLimits,
    pub waiters_max: usize,
    pub connections_max: usize,
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum and maximum time without a leader before an election starts.
    pub election: (Duration, Duration),
    /// Shortest silence of the leader that starts an election before that time.
    pub leader_silence: Option<Duration>,
    /// Log entries between two snapshots.
    pub snapshot_entries: u64,
    /// Log bytes between two snapshots.
    pub snapshot_bytes: u64,
    /// Log entries that are kept after a snapshot.
    pub log_entries_kept: u64,
    /// Free disk space below which new tasks are rejected.
    pub disk_free_min_bytes: u64,
    /// Free memory below which new tasks are rejected.
    pub memory_free_min_bytes: u64,
    /// 0 if only the machine and the container limit the memory.
    pub memory_max_bytes: u64,
    pub memory_reserved_percent: u64,
    /// The format level of the cluster does not rise above this one.
    pub format_level_max: u32,
    pub rejected_entry: Option<RejectedEntry>,
    /// Number of threads of the asynchronous runtime. The caller creates the runtime.
    pub worker_threads: usize,
    /// Log level, or directives such as `info,ferry_server=debug`.
    pub log: String,
    pub log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    /// One JSON object per line.
    Json,
}

impl Config {
    /// Reads the file, the environment and the flags. Later sources take precedence.
    ///
    /// # Errors
    /// The configuration is invalid. All problems are returned together.
    pub fn load(
        source: &ConfigSource,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigProblems> {
        let mut values = Values::read(source, environment);
        // Settings that seem to be missing may be in the file that cannot be read.
        if let Some(problem) = values.problems.iter().find(|problem| problem.key == "file") {
            return Err(ConfigProblems(vec![problem.clone()]));
        }
        let cluster = values.cluster();
        values.check_times();
        values.explain_format_level();
        let node = values.get_integer("node").map(NodeId::new);
        let protection = values.protection(source);
        let membership = values.membership(node, &protection);
        match (cluster, node, membership, values.problems.is_empty()) {
            (Some(cluster), Some(node), Some(membership), true) => {
                Ok(Self::assemble(&values, cluster, node, membership, protection))
            }
            _ => Err(ConfigProblems(values.problems)),
        }
    }

    pub fn replica_options(&self, certificates: Option<Certificates>) -> ReplicaOptions {
        ReplicaOptions {
            cluster: self.cluster.clone(),
            node: self.node,
            address: self.address.clone(),
            peer_listen: self.peer_listen.clone(),
            certificates,
            request_connections_max: self.connections_max,
            data_dir: self.data_dir.clone(),
            bootstrap: self.bootstrap.clone(),
            heartbeat: self.heartbeat,
            election: self.election,
            leader_silence: self.leader_silence,
            snapshot_entries: self.snapshot_entries,
            snapshot_bytes: self.snapshot_bytes,
            log_entries_kept: self.log_entries_kept,
            log: LogOptions::default(),
            memtable_bytes: StateOptions::default().memtable_bytes,
            state_check_interval: STATE_CHECK_INTERVAL,
            format_levels: FORMAT_LEVELS,
            format_level_max: self.format_level_max,
            rejected_entry: self.rejected_entry,
            table_limits: self.table_limits,
        }
    }

    fn assemble(
        values: &Values,
        cluster: ClusterId,
        node: NodeId,
        (address, bootstrap): (NodeAddress, Bootstrap),
        protection: Protection,
    ) -> Self {
        let count = |name| usize::try_from(values.integer(name)).unwrap_or(usize::MAX);
        let millis = |name| Duration::from_millis(values.integer(name));
        Self {
            cluster,
            node,
            data_dir: values.text("data_dir").into(),
            http_listen: values.text("http_listen").into(),
            http_hosts: host_names(values.get_text("http_hosts").unwrap_or_default()),
            peer_listen: values.text("peer_listen").into(),
            address,
            protection,
            bootstrap,
            auto_create_queues: values.boolean("auto_create_queues"),
            idempotency_retention: millis("idempotency_retention_ms"),
            table_limits: TableLimits {
                idempotency_keys_max: values.integer("idempotency_keys_max"),
                finished_tasks_max: values.integer("finished_tasks_max"),
                table_bytes_max: values.integer("table_bytes_max"),
                memory_retention_ms: Some(values.integer("memory_retention_ms")),
                events_max: values.integer("events_max"),
            },
            waiters_max: count("waiters_max"),
            connections_max: count("connections_max"),
            heartbeat: millis("heartbeat_ms"),
            election: (millis("election_min_ms"), millis("election_max_ms")),
            leader_silence: values.leader_silence(),
            snapshot_entries: values.integer("snapshot_entries"),
            snapshot_bytes: values.integer("snapshot_bytes"),
            log_entries_kept: values.integer("log_entries_kept"),
            disk_free_min_bytes: values.integer("disk_free_min_bytes"),
            memory_free_min_bytes: values.integer("memory_free_min_bytes"),
            memory_max_bytes: values.integer("memory_max_bytes"),
            memory_reserved_percent: values.integer("memory_reserved_percent"),
            rejected_entry: values.get_integer("reject_entry").map(|index| RejectedEntry {
                index,
                on_majority: values.boolean("reject_entry_on_majority"),
            }),
            format_level_max: values
                .get_integer("format_level_max")
                .and_then(|level| level.try_into().ok())
                .unwrap_or(u32::MAX),
            worker_threads: values
                .get_integer("worker_threads")
                .map_or_else(|| default_worker_threads(1), |_| count("worker_threads")),
            log: values.text("log").into(),
            log_format: match values.text("log_format") {
                "json" => LogFormat::Json,
                _ => LogFormat::Text,
            },
        }
    }
}

impl Values {
    fn get_text(&self, name: &str) -> Option<&str> {
        match &self.given.get(name)?.value {
            Value::Text(text) => Some(text),
            Value::Integer(_) | Value::Boolean(_) | Value::Members(_) => None,
        }
    }

    fn get_integer(&self, name: &str) -> Option<u64> {
        match self.given.get(name)?.value {
            Value::Integer(number) => Some(number),
            Value::Text(_) | Value::Boolean(_) | Value::Members(_) => None,
        }
    }

    fn text(&self, name: &str) -> &str {
        self.get_text(name).expect("required settings and defaults were checked")
    }

    fn integer(&self, name: &str) -> u64 {
        self.get_integer(name).expect("required settings and defaults were checked")
    }

    fn boolean(&self, name: &str) -> bool {
        matches!(self.given.get(name).map(|given| &given.value), Some(Value::Boolean(true)))
    }

    fn origin(&self, name: &str) -> String {
        self.given.get(name).map_or_else(|| "not set".into(), |given| given.origin.clone())
    }

    fn cluster(&mut self) -> Option<ClusterId> {
        let parsed = self.get_text("cluster")?.parse::<ClusterId>();
        match parsed {
            Ok(cluster) => Some(cluster),
            Err(invalid) => {
                let origin = self.origin("cluster");
                self.problem("cluster", &origin, format!("must be {}", invalid.grammar));
                None
            }
        }
    }

    /// Adds the way out to the refusal of a level that only an earlier release serves.
    fn explain_format_level(&mut self) {
        let lowest = FORMAT_LEVELS.start();
        for problem in self.problems.iter_mut().filter(|it| it.key == "format_level_max") {
            problem.detail += &format!(
                "; to upgrade a cluster below format level {lowest}, remove this setting, stop all \
                 nodes, and start them with this binary"
            );
        }
    }

    /// Timers that an operator has changed keep their meaning.
    fn leader_silence(&self) -> Option<Duration> {
        let is_default = |name| {
            let default = ConfigKey::find(name).map(|key| key.default);
            matches!(default, Some(Fallback::Number(millis)) if millis == self.integer(name))
        };
        let timers = ["heartbeat_ms", "election_min_ms", "election_max_ms"];
        let are_default = timers.into_iter().all(is_default);
        let millis = self.get_integer("leader_silence_ms").or(are_default.then_some(300));
        millis.filter(|it| *it > 0).map(Duration::from_millis)
    }

    /// Checks that two heartbeats fit into the shortest election timeout, and that the election
    /// timeouts are in order.
    fn check_times(&mut self) {
        let get = |name| self.get_integer(name);
        let (heartbeat, min, max) =
            (get("heartbeat_ms"), get("election_min_ms"), get("election_max_ms"));
        if let (Some(heartbeat), Some(min)) = (heartbeat, min)
            && heartbeat * 2 > min
        {
            let origin = self.origin("election_min_ms");
            let detail = format!("must be at least twice heartbeat_ms, which is {heartbeat}");
            self.problem("election_min_ms", &origin, detail);
        }
        if let (Some(min), Some(max)) = (min, max)
            && min >= max
        {
            let origin = self.origin("election_max_ms");
            let detail = format!("must be greater than election_min_ms, which is {min}");
            self.problem("election_max_ms", &origin, detail);
        }
    }

    /// Returns this node's address, and how the node becomes a member of the cluster.
    fn membership(
        &mut self,
        node: Option<NodeId>,
        protection: &Protection,
    ) -> Option<(NodeAddress, Bootstrap)> {
        let join = self.boolean("join");
        let origin = self.origin("members");
        let members = match self.given.get("members").map(|given| &given.value) {
            Some(Value::Members(members)) if !members.is_empty() => Some(members.clone()),
            _ => None,
        };
        let own = match (&members, join) {
            (Some(_), true) => {
                self.problem("join", &self.origin("join"), "must be false if members is set");
                return None;
            }
            (None, false) => {
                if !self.problems.iter().any(|problem| problem.key == "members") {
                    let detail = "is required unless join is true; list the first nodes of the \
                                  cluster, the same on each node";
                    self.problem("members", &origin, detail);
                }
                return None;
            }
            (Some(members), false) => {
                let node = node?;
                let own = members.get(&node).cloned();
                if own.is_none() {
                    let detail = format!("must contain this node, {node}, unless join is true");
                    self.problem("members", &origin, detail);
                    return None;
                }
                own
            }
            (None, true) => None,
        };
        let http_listen = self.get_text("http_listen")?.to_owned();
        let peer_listen = self.get_text("peer_listen")?.to_owned();
        let scheme = protection.scheme();
        let http = own.as_ref().map_or(format!("{scheme}{http_listen}"), |own| own.http.clone());
        let peer = own.as_ref().map_or(peer_listen, |own| own.peer.clone());
        let address = NodeAddress {
            http: self.advertised("http_advertise", http, own.is_some()),
            peer: self.advertised("peer_advertise", peer, own.is_some()),
        };
        if protection.certificates.is_some() && !address.http.starts_with(scheme) {
            let key = if own.is_some() { "members" } else { "http_advertise" };
            let detail = "must have https:// in the address of this node, because tls_certificate \
                          is set";
            self.problem(key, &self.origin(key), detail);
        }
        Some((address, members.map_or(Bootstrap::Join, Bootstrap::Members)))
    }

    /// Returns the advertised address in the setting `key`, or `default`. If `is_fixed`, the
    /// default comes from `members`, and the setting must not differ.
    fn advertised(&mut self, key: &str, default: String, is_fixed: bool) -> String {
        let Some(text) = self.get_text(key).map(str::to_owned) else { return default };
        if is_fixed && text != default {
            let origin = self.origin(key);
            let detail = format!("must be the address of this node in members, {default}");
            self.problem(key, &origin, detail);
        }
        text
    }
}
