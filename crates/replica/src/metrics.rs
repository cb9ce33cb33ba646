//! Prometheus metrics of consensus and the log. Dashboards depend on their names, so these must not
//! change.

use std::fmt::{Display, Write};
use std::time::Duration;

use ferry_store::FsyncTimes;
use ferry_types::GroupId;
use openraft::async_runtime::WatchReceiver;

use crate::{ClockReading, Replica};

impl Replica {
    /// Returns the durations of the fsyncs of the log since the node started.
    pub fn fsync_times(&self) -> FsyncTimes {
        self.inner.log.fsync_times()
    }

    /// Returns the metrics of consensus and the log in the Prometheus text format.
    pub fn metrics(&self) -> String {
        let raft = self.inner.raft.metrics().borrow_watched().clone();
        let progress = *self.inner.reads.progress.borrow();
        let index =
            |id: Option<openraft::alias::LogIdOf<crate::raft::Config>>| id.map_or(0, |id| id.index);
        let gauges = [
            ("ferry_raft_term", "Current Raft term.", raft.current_term),
            (
                "ferry_raft_is_leader",
                "1 if this node is the leader, otherwise 0.",
                u64::from(self.inner.reads.leader.is_this_node()),
            ),
            (
                "ferry_raft_last_log_index",
                "Index of the last entry in the log.",
                raft.last_log_index.unwrap_or(0),
            ),
            (
                "ferry_raft_applied_index",
                "Index of the last entry that this node has applied.",
                progress.index.get(),
            ),
            (
                "ferry_raft_snapshot_index",
                "Index of the last entry in the latest snapshot.",
                index(raft.snapshot),
            ),
            (
                "ferry_raft_purged_index",
                "Index of the last entry that was purged from the log.",
                index(raft.purged),
            ),
            (
                "ferry_format_level",
                "Data format level of the cluster, the highest that all members can read.",
                u64::from(progress.format_level),
            ),
            ("ferry_log_bytes", "Size of the log on disk in bytes.", self.inner.log.disk_bytes()),
        ];
        let mut out = String::new();
        for (name, help, value) in gauges {
            write_gauge(&mut out, name, help, value);
        }
        self.write_time(&mut out);
        out
    }

    fn write_time(&self, out: &mut String) {
        let clock = &self.inner.clock;
        let seconds = |ms: i64| {
            let seconds = Duration::from_millis(ms.unsigned_abs()).as_secs_f64();
            if ms < 0 { -seconds } else { seconds }
        };
        let help = "Seconds by which the time of the cluster is ahead of the clocks of a majority.";
        let ahead = seconds(clock.ahead_of_majority().unwrap_or(0));
        write_gauge(out, "ferry_time_ahead_seconds", help, ahead);
        let help = "Seconds by which the clock of this node is ahead of the time of the cluster.";
        let ahead = seconds(-clock.ahead_of(ClockReading::own()));
        write_gauge(out, "ferry_clock_ahead_seconds", help, ahead);
        let help = "Seconds by which operators have set the time of the cluster back, in total.";
        write_gauge(out, "ferry_time_offset_seconds", help, self.time_offset().ms / 1_000);
    }
}

fn write_gauge(out: &mut String, name: &str, help: &str, value: impl Display) {
    let group = GroupId::FIRST;
    writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge\n{name}{{group=\"{group}\"}} {value}")
        .expect("writing to a string cannot fail");
}
