//! Metrics of consensus, the log and the time. Dashboards depend on their names, so these must not
//! change.

use std::time::Duration;

use ferry_store::FsyncTimes;
use openraft::async_runtime::WatchReceiver;

use crate::{ClockReading, Replica};

impl Replica {
    /// Returns the durations of the fsyncs of the log since the node started.
    pub fn fsync_times(&self) -> FsyncTimes {
        self.inner.log.fsync_times()
    }

    /// Returns the size of the state on disk. May block.
    pub fn state_bytes(&self) -> u64 {
        self.inner.state.disk_bytes()
    }

    /// Returns the name, the help text and the value of each metric. All of them are gauges.
    pub fn metrics(&self) -> Vec<(&'static str, &'static str, f64)> {
        let raft = self.inner.raft.metrics().borrow_watched().clone();
        let progress = *self.inner.reads.progress.borrow();
        let clock = &self.inner.clock;
        let mut gauges = Vec::new();
        let mut add = |name, help, value| gauges.push((name, help, value));
        add("ferry_raft_term", "Current Raft term.", raft.current_term as f64);
        let help = "1 if this node is the leader, otherwise 0.";
        add("ferry_raft_is_leader", help, self.inner.reads.leader.is_this_node().into());
        let help = "Index of the last entry in the log.";
        add("ferry_raft_last_log_index", help, raft.last_log_index.unwrap_or(0) as f64);
        let help = "Index of the last entry that this node has applied.";
        add("ferry_raft_applied_index", help, progress.index.get() as f64);
        let help = "Index of the last entry in the latest snapshot.";
        add("ferry_raft_snapshot_index", help, raft.snapshot.map_or(0, |id| id.index) as f64);
        let help = "Index of the last entry that was purged from the log.";
        add("ferry_raft_purged_index", help, raft.purged.map_or(0, |id| id.index) as f64);
        let help = "Data format level of the cluster, the highest that all members can read.";
        add("ferry_format_level", help, progress.format_level.into());
        let help = "Size of the log on disk in bytes.";
        add("ferry_log_bytes", help, self.inner.log.disk_bytes() as f64);
        let help = "Seconds by which the time of the cluster is ahead of the clocks of a majority.";
        add("ferry_time_ahead_seconds", help, seconds(clock.ahead_of_majority().unwrap_or(0)));
        let help = "Seconds by which the clock of this node is ahead of the time of the cluster.";
        add("ferry_clock_ahead_seconds", help, seconds(-clock.ahead_of(ClockReading::own())));
        let help = "Seconds by which operators have set the time of the cluster back, in total.";
        add("ferry_time_offset_seconds", help, (self.time_offset().ms / 1_000) as f64);
        gauges
    }
}

fn seconds(ms: i64) -> f64 {
    let seconds = Duration::from_millis(ms.unsigned_abs()).as_secs_f64();
    if ms < 0 { -seconds } else { seconds }
}
