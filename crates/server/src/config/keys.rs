//! The table of all settings. Parsing, command-line flags, documentation and the example file are
//! based on it or tested against it.

use std::time::Duration;

use ferry_core::FORMAT_LEVELS;
use ferry_types::limits;

#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The name in the configuration file. [`ConfigKey::variable`] and [`ConfigKey::flag`] return
    /// the names for the other sources.
    pub name: &'static str,
    pub kind: Kind,
    pub default: Fallback,
    /// Describes the effect in the documentation and in `--help`.
    pub meaning: &'static str,
}

/// The allowed values of a setting.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A string that is not empty.
    Text,
    /// An integer from `min` to `max`, inclusive.
    Integer { min: u64, max: u64 },
    /// `true` or `false`.
    Boolean,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// `host:port`.
    Address,
    /// The base URL of an HTTP API.
    Url,
    /// A list of host names, separated by commas.
    Hosts,
    /// The path of a file, or nothing. A relative path in the configuration file starts in the
    /// folder of that file.
    File,
    /// Up to two SHA-256 digests, separated by a comma.
    Digests,
    /// The first nodes of the cluster, each with its id and addresses.
    Members,
}

/// The value of a setting that is omitted.
#[derive(Clone, Copy, Debug)]
pub enum Fallback {
    Required,
    /// There is no fixed value. The documentation shows this text as the default.
    Absent(&'static str),
    Text(&'static str),
    Number(u64),
}

impl ConfigKey {
    pub fn find(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }

    /// Returns the name of the environment variable, for example `FERRY_DATA_DIR`.
    pub fn variable(&self) -> String {
        format!("FERRY_{}", self.name.to_ascii_uppercase())
    }

    /// Returns the name of the command-line flag without the leading dashes, for example
    /// `data-dir`.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }
}

impl Kind {
    /// Returns a description of the allowed values for error messages and the documentation.
    pub fn allowed(&self) -> String {
        match self {
            Self::Text => "non-empty text".into(),
            Self::Integer { min, max } => format!("an integer from {min} to {max}"),
            Self::Boolean => "true or false".into(),
            Self::Choice(words) => format!("one of {}", words.join(", ")),
            Self::Address => "host:port".into(),
            Self::Url => "a URL such as http://127.0.0.1:7101".into(),
            Self::Hosts => "host names without ports, separated by commas".into(),
            Self::File => "the path of a file".into(),
            Self::Digests => "one or two SHA-256 digests of 64 hexadecimal digits, separated by a \
                              comma"
                .into(),
            Self::Members => "a list of {id, http, peer}, or id@http@peer separated by ;".into(),
        }
    }
}

impl Fallback {
    /// Returns a description of the default for the documentation.
    pub fn describe(&self) -> String {
        match self {
            Self::Required => "required".into(),
            Self::Absent(what) => (*what).into(),
            Self::Text(text) => (*text).into(),
            Self::Number(number) => number.to_string(),
        }
    }
}

const fn integer(
    name: &'static str,
    (min, max): (u64, u64),
    default: u64,
    meaning: &'static str,
) -> ConfigKey {
    let default = Fallback::Number(default);
    ConfigKey { name, kind: Kind::Integer { min, max }, default, meaning }
}

const fn millis(duration: Duration) -> u64 {
    duration.as_secs() * 1_000
}

/// All settings, in the order of the documentation.
pub const KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "cluster",
        kind: Kind::Text,
        default: Fallback::Required,
        meaning: "Name of the cluster. Nodes and data directories of other clusters are rejected.",
    },
    ConfigKey {
        name: "node",
        kind: Kind::Integer { min: 1, max: u32::MAX as u64 },
        default: Fallback::Required,
        meaning: "Id of this node. Never reuse an id, not even after replacing a disk.",
    },
    ConfigKey {
        name: "data_dir",
        kind: Kind::Text,
        default: Fallback::Required,
        meaning: "Directory for the log, the state and the snapshots.",
    },
    ConfigKey {
        name: "http_listen",
        kind: Kind::Address,
        default: Fallback::Text("127.0.0.1:7101"),
        meaning: "Address on which the HTTP API listens.",
    },
    ConfigKey {
        name: "http_advertise",
        kind: Kind::Url,
        default: Fallback::Absent("http_listen, with https:// if tls_certificate is set"),
        meaning: "URL at which clients and other nodes reach the HTTP API.",
    },
    ConfigKey {
        name: "http_hosts",
        kind: Kind::Hosts,
        default: Fallback::Absent("none"),
        meaning: "Names that clients may send as Host, besides IP addresses, localhost and the \
                  names of the cluster's nodes.",
    },
    ConfigKey {
        name: "peer_listen",
        kind: Kind::Address,
        default: Fallback::Text("127.0.0.1:7201"),
        meaning: "Address on which this node listens for other nodes.",
    },
    ConfigKey {
        name: "peer_advertise",
        kind: Kind::Address,
        default: Fallback::Absent("peer_listen"),
        meaning: "Address at which other nodes reach this node.",
    },
    ConfigKey {
        name: "tls_certificate",
        kind: Kind::File,
        default: Fallback::Absent("none"),
        meaning: "Certificate of this node in PEM format, for clients and for other nodes. \
                  Requires tls_key and tls_authority.",
    },
    ConfigKey {
        name: "tls_key",
        kind: Kind::File,
        default: Fallback::Absent("none"),
        meaning: "Private key of tls_certificate in PEM format.",
    },
    ConfigKey {
        name: "tls_authority",
        kind: Kind::File,
        default: Fallback::Absent("none"),
        meaning: "Certificates in PEM format of the authorities that sign the certificates of \
                  nodes.",
    },
    ConfigKey {
        name: "operator_key_sha256",
        kind: Kind::Digests,
        default: Fallback::Absent("none"),
        meaning: "SHA-256 digests of the secrets of the operator's API key, which has all \
                  permissions.",
    },
    ConfigKey {
        name: "allow_plaintext",
        kind: Kind::Boolean,
        default: Fallback::Text("false"),
        meaning: "Allow connections from other machines without certificates, for example behind \
                  a proxy that adds TLS.",
    },
    ConfigKey {
        name: "allow_anonymous",
        kind: Kind::Boolean,
        default: Fallback::Text("false"),
        meaning: "Allow requests without an API key. They have all permissions.",
    },
    ConfigKey {
        name: "join",
        kind: Kind::Boolean,
        default: Fallback::Text("false"),
        meaning: "Wait until an existing cluster adds this node. Only read while data_dir is empty.",
    },
    ConfigKey {
        name: "members",
        kind: Kind::Members,
        default: Fallback::Absent("none; required unless join is true"),
        meaning: "The first nodes of the cluster, the same list on each. Only read while data_dir is empty.",
    },
    ConfigKey {
        name: "auto_create_queues",
        kind: Kind::Boolean,
        default: Fallback::Text("true"),
        meaning: "Create unknown queues when a task is enqueued.",
    },
    integer(
        "idempotency_retention_ms",
        (1_000, 7 * 86_400_000),
        millis(limits::IDEMPOTENCY_RETENTION),
        "How long the response for an Idempotency-Key is stored.",
    ),
    integer(
        "idempotency_keys_max",
        (1_000, 100_000_000),
        limits::IDEMPOTENCY_KEYS_MAX,
        "Maximum number of stored responses, counted separately for the keys of clients and of nodes. The API key with the most loses its oldest.",
    ),
    integer(
        "finished_tasks_max",
        (0, 100_000_000),
        limits::FINISHED_TASKS_MAX,
        "Maximum number of succeeded, cancelled and expired tasks in memory. The queue with the most moves its oldest to the archive.",
    ),
    integer(
        "memory_retention_ms",
        (0, 7 * 86_400_000),
        millis(limits::MEMORY_RETENTION),
        "Finished tasks whose queue has a longer retention move to the archive at once.",
    ),
    integer(
        "table_bytes_max",
        (1 << 20, 1 << 40),
        limits::TABLE_BYTES_MAX,
        "Maximum memory of the rows of 1 KiB or more, in each of these tables: stored responses of clients, those of nodes, finished tasks, workers, schedules. Events may use 32 times as much disk.",
    ),
    integer(
        "events_max",
        (0, 100_000_000),
        limits::EVENTS_MAX,
        "Maximum number of log entries in the event stream. The oldest are deleted first.",
    ),
    integer(
        "waiters_max",
        (1, 1_000_000),
        limits::WAITERS_MAX as u64,
        "Maximum number of dequeues that wait for a task at the same time.",
    ),
    integer(
        "connections_max",
        (1, 1_000_000),
        limits::CONNECTIONS_MAX as u64,
        "Maximum number of HTTP connections from clients, and of those from other nodes. Must \
         exceed waiters_max, since each waiting dequeue uses one. Each needs 32 KiB of the node's memory.",
    ),
    integer("heartbeat_ms", (10, 60_000), 150, "Interval of the leader's heartbeats."),
    integer(
        "election_min_ms",
        (50, 300_000),
        500,
        "Minimum of the random part of the election timeout. Must be at least twice heartbeat_ms.",
    ),
    integer(
        "election_max_ms",
        (50, 300_000),
        900,
        "A follower starts an election if the leader is silent for this time, plus a random time \
         between election_min_ms and this time.",
    ),
    ConfigKey {
        name: "leader_silence_ms",
        kind: Kind::Integer { min: 0, max: 300_000 },
        default: Fallback::Absent(
            "300; 0 if one of the three timers above differs from its default",
        ),
        meaning: "The followers replace a leader before the election timeout if its process is silent for this time. Distance, load and slow disks lengthen it. 0 turns this off.",
    },
    integer("snapshot_entries", (10, u32::MAX as u64), 50_000, "Log entries between snapshots."),
    integer("snapshot_bytes", (1 << 20, 1 << 40), 256 << 20, "Log bytes between snapshots."),
    integer(
        "log_entries_kept",
        (0, u32::MAX as u64),
        1_000,
        "Log entries that are kept after a snapshot for nodes that are behind. Of large entries, only about `snapshot_bytes` are kept.",
    ),
    integer(
        "disk_free_min_bytes",
        (0, 1 << 60),
        256 << 20,
        "The cluster rejects new tasks while this node has less free disk space than this. 0 disables the check.",
    ),
    integer(
        "memory_free_min_bytes",
        (0, 1 << 60),
        128 << 20,
        "Memory that tasks leave free, if it is more than the buffers of this node take. 0 disables the quota of tasks.",
    ),
    integer(
        "memory_max_bytes",
        (0, 1 << 60),
        0,
        "The memory of this node, if its machine and its container have more. At least 256 MiB, or 0 for no such limit.",
    ),
    integer(
        "memory_reserved_percent",
        (0, 1_000),
        100,
        "Scales the memory that is reserved for the state. With less, more tasks fit, but the nodes can run out of memory if many of them fail.",
    ),
    ConfigKey {
        name: "format_level_max",
        kind: Kind::Integer { min: *FORMAT_LEVELS.start() as u64, max: 1_000 },
        default: Fallback::Absent("no limit"),
        meaning: "Keeps the format level of the cluster from rising above this one, so that nodes \
                  can go back to the previous release after an upgrade.",
    },
    ConfigKey {
        name: "reject_entry",
        kind: Kind::Integer { min: 1, max: 1 << 62 },
        default: Fallback::Absent("none"),
        meaning: "Index of a log entry that stops every node, and that all nodes reject instead.",
    },
    ConfigKey {
        name: "reject_entry_on_majority",
        kind: Kind::Boolean,
        default: Fallback::Text("false"),
        meaning: "Reject that entry although a minority of the members does not answer.",
    },
    ConfigKey {
        name: "worker_threads",
        kind: Kind::Integer { min: 1, max: 256 },
        default: Fallback::Absent("the cores minus 2, from 1 to 16"),
        meaning: "Threads for HTTP, TLS, JSON and signatures. In a container, the CPU quota counts as the cores.",
    },
    ConfigKey {
        name: "log",
        kind: Kind::Text,
        default: Fallback::Text("info"),
        meaning: "Log level, or directives such as info,ferry_server=debug.",
    },
    ConfigKey {
        name: "log_format",
        kind: Kind::Choice(&["text", "json"]),
        default: Fallback::Text("text"),
        meaning: "Format of the log, which is written to stderr.",
    },
];
