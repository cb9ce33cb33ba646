//! Wrong clocks on one host and on all.

use std::cell::Cell;

use ferry_prove::Error;
use ferry_prove::check::millis;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{Incident, RECOVERY_TIME, expect_recovery};
use crate::cluster::{CHECK_INTERVAL, Cluster, Crash};
use crate::kernel::{self, EPOCH, HostId};
use crate::{random, timeline};

const HOUR_MS: i64 = 3_600_000;
/// Jumps of all clocks stay well below the retention of the keys of forwarded requests.
const COMMON_ERROR_MAX_MS: i64 = 45_000;
/// Covers the differences that the nodes tolerate, and the time that a write takes.
const TOLERANCE_MS: i64 = 4_000;
/// More connections than the clients of a run keep open to a node.
const IDLE_CONNECTIONS_MAX: usize = 100;

/// The errors of the clocks in a run.
#[derive(Default)]
pub(crate) struct Clocks {
    /// The only host that may differ from the others. Two wrong clocks could be a majority.
    wrong_host: Cell<Option<HostId>>,
    /// The error of all other hosts, once they have jumped.
    common_ms: Cell<Option<i64>>,
    /// The highest common error, which the cluster may have kept.
    highest_ms: Cell<i64>,
}

impl Clocks {
    pub(crate) fn have_all_jumped(&self) -> bool {
        self.common_ms.get().is_some()
    }

    fn common_ms(&self) -> i64 {
        self.common_ms.get().unwrap_or(0)
    }
}

impl Incident<'_> {
    /// Sets a wrong time, which stays until the next jump.
    pub(super) fn change_clock(&self) {
        let wrong_host = &self.cluster.clocks.wrong_host;
        let host = wrong_host.get().unwrap_or(self.host);
        wrong_host.set(Some(host));
        let max_ms = random::pick(&[60_000, 8 * HOUR_MS, 800 * 24 * HOUR_MS]);
        let error_ms = kernel::with(|kernel| kernel.random.i64(-max_ms..max_ms));
        tracing::info!("the clock of host {host} is wrong by {error_ms} ms");
        kernel::with(|kernel| kernel.hosts[host].clock_error_ms = error_ms);
    }

    /// Sets all clocks to the same wrong time.
    pub(super) async fn change_all_clocks(&self) {
        let cluster = self.cluster;
        let max_ms = COMMON_ERROR_MAX_MS;
        let error_ms = kernel::with(|kernel| kernel.random.i64(-max_ms..max_ms));
        tracing::info!("all clocks are wrong by {error_ms} ms");
        for host in cluster.hosts() {
            kernel::with(|kernel| kernel.hosts[host].clock_error_ms = error_ms);
        }
        let clocks = &cluster.clocks;
        clocks.common_ms.set(Some(error_ms));
        clocks.highest_ms.set(clocks.highest_ms.get().max(error_ms));
        if self.is_alone {
            expect_right_time(cluster).await;
        }
    }
}

/// Sets the cluster to a right clock, as an operator does, and checks that this outlasts a power
/// loss. Call this after the history is checked, because its times would no longer be comparable.
pub(crate) async fn set_time(cluster: &Cluster) -> Result<(), Error> {
    let (clocks, hosts) = (&cluster.clocks, cluster.hosts());
    if !clocks.have_all_jumped() || hosts.iter().any(|host| cluster.node(*host).format_level < 2) {
        return Ok(());
    }
    let right = if clocks.wrong_host.get() == Some(1) { 2 } else { 1 };
    let body = json!({"node": cluster.node(right).id});
    cluster.server(random::pick(&hosts)).post("/v1/cluster/set-time", &body).await?;
    clocks.highest_ms.set(clocks.common_ms());
    for host in hosts {
        cluster.crash(host, Crash::PowerLoss);
        cluster.start_node(host);
    }
    // Each request discards only one of the idle connections that the power loss has broken.
    for host in cluster.hosts() {
        for _ in 0..IDLE_CONNECTIONS_MAX {
            if cluster.server(host).get("/livez").await.is_ok() {
                break;
            }
        }
    }
    expect_recovery(cluster).await;
    expect_right_time(cluster).await;
    Ok(())
}

/// Checks that the cluster is not behind the clocks of the majority, and has never followed a single
/// clock.
pub(super) async fn expect_right_time(cluster: &Cluster) {
    let clocks = &cluster.clocks;
    let right = clocks.common_ms() - TOLERANCE_MS..clocks.highest_ms.get() + TOLERANCE_MS;
    let mut error_ms = None;
    let becomes_right = async {
        while !error_ms.is_some_and(|error_ms| right.contains(&error_ms)) {
            sleep(CHECK_INTERVAL).await;
            error_ms = time_error_ms(cluster).await;
        }
    };
    if timeout(RECOVERY_TIME, becomes_right).await.is_err() {
        timeline::fail(format!("the time is wrong by {error_ms:?} ms, not by {right:?}"));
    }
}

/// Returns the time by which the cluster is ahead of the true date.
async fn time_error_ms(cluster: &Cluster) -> Option<i64> {
    let task = json!({"payload": 0});
    let task = cluster.server(1).post("/v1/queues/probes/tasks", &task).await.ok()?;
    let enqueued_ms = millis(&task["enqueued_at"])?;
    let date = kernel::with(|kernel| EPOCH + kernel.now);
    Some(enqueued_ms.cast_signed() - i64::try_from(date.as_millis()).ok()?)
}
