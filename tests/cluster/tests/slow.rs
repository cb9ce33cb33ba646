//! The tests on real nodes that `quick.rs` leaves out, one topic per file. `scripts/test cluster`
//! runs them.

/// Settings and operations of queues, and the rules that determine the next task.
mod queues {
    mod forecast;
    mod keys;
    mod large_queues;
    mod limits;
    mod long_polling;
    mod missing_queues;
}

/// Everything that happens to a task between its enqueue and its deletion.
mod tasks {
    mod archive;
    mod cancel;
    mod dead_tasks;
    mod dependencies;
    mod durable;
    mod durable_retries;
    mod events;
    mod find;
    mod handlers;
    mod history;
    mod repairs;
    mod transactions;
    mod ttl;
    mod types;
    mod watch;
    mod workflow_options;
    mod workflows;
}

/// Registered workers: sessions, capacity and assigned tasks.
mod workers {
    mod assignments;
    mod endings;
    mod fleet;
    mod output;
    mod processes;
    mod registration;
    mod sessions;
}

mod schedules {
    mod commands;
    mod firings;
    mod metrics;
}

/// Membership, leadership, replication and consistency.
mod cluster {
    mod api_keys;
    mod digest;
    mod format_level;
    mod history;
    mod lost_majority;
    mod membership;
    mod restart;
}

/// Data that the releases have stored.
mod releases {
    mod migration;
    mod record;
}

/// Backups, and new clusters from a backup or from a surviving node.
mod recovery {
    mod backups;
    mod bad_files;
    mod crashes;
    mod fixtures;
    mod histories;
    mod restores;
    mod survivors;
}

/// Killed, paused and failing nodes.
mod faults {
    mod bit_flips;
    mod disk_full;
    mod forwarded_writes;
}

/// Proxies, name servers and container platforms.
mod networks {
    mod kubernetes;
    mod names;
    mod streams;
}

/// Invalid requests, which must be rejected without any effect.
mod requests {
    pub(crate) mod bad_input;
    mod bad_operations;
    mod dashboard;
    mod expensive;
    mod fuzz;
    mod quoted_keys;
}

/// Attacks, and the replacement of keys and certificates.
mod security {
    mod attacks;
    pub(crate) mod borders;
    mod dashboard;
    mod renewal;
    mod revocation;
    mod shares;
}

/// `ferry export` and `ferry import`.
mod transfer {
    mod commands;
    mod contents;
    mod records;
    mod refusals;
    mod repeats;
    mod sources;
}

mod command_line {
    mod bench;
    mod commands;
    mod durable;
    mod enqueue;
    mod errors;
    mod files;
    mod free_ports;
    mod hostile_text;
    mod incidents;
    mod messages;
    mod packaging;
    mod prove;
    mod sealing;
    mod setup;
    mod values;
}

mod documentation {
    mod deployment;
    mod examples;
    mod metrics;
    mod openapi;
    mod pages;
}
