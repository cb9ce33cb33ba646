//! The free space of the nodes, and the loop that frees that of removed tasks.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ferry_store::State;
use ferry_types::NodeId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::background::{FailStop, run_blocking};
use crate::{Replica, Role, Shortage};

/// Time between two searches for dead rows.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_SHORT: Duration = Duration::from_secs(1);
/// Outside a shortage, a step that has freed nothing is followed by a pause this many times as long.
const PAUSE_FACTOR: u32 = 30;
/// Deadlines take at least this long to write as much as is free, or as much as this minimum.
const BRAKE_TIME: Duration = Duration::from_secs(8);
const BRAKE_BYTES_MIN: u64 = 8 << 20;

/// The last measurement of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// A resource that the node is short of.
    pub shortage: Option<Shortage>,
    /// The free space of the disk and its minimum. Nodes of 0.1.0 do not report it.
    pub disk: Option<Shortage>,
}

impl Space {
    /// Returns true if the disk has less than twice its minimum.
    pub(crate) fn is_low(&self) -> bool {
        self.disk.is_some_and(|disk| disk.free_bytes / 2 < disk.free_min_bytes)
    }

    /// Returns true if it has less than one and a half times its minimum.
    pub(crate) fn is_very_low(&self) -> bool {
        self.disk.is_some_and(|disk| disk.free_bytes / 3 < disk.free_min_bytes / 2)
    }

    pub(crate) fn is_short(&self) -> bool {
        self.disk.is_some_and(|disk| disk.free_bytes < disk.free_min_bytes)
    }
}

/// Slows down the work of deadlines, such as expiring tasks, so that compactions can free the old
/// rows before the new ones fill a disk.
#[derive(Clone)]
pub(crate) struct Brake {
    state: State,
    /// The least free space among the voters whose space is low.
    free_bytes: Arc<AtomicU64>,
}

impl Brake {
    pub(crate) fn new(state: State) -> Self {
        Self { state, free_bytes: Arc::new(u64::MAX.into()) }
    }

    pub(crate) async fn pace<T>(&self, write: impl Future<Output = T>) -> T {
        let before = self.state.written_bytes();
        let result = write.await;
        let free = self.free_bytes.load(Ordering::Relaxed).max(BRAKE_BYTES_MIN);
        let part = self.state.written_bytes().saturating_sub(before) as f64 / free as f64;
        let pause = BRAKE_TIME.mul_f64(part.min(0.5));
        if pause.as_millis() > 0 {
            sleep(pause).await;
        }
        result
    }
}

impl Replica {
    /// Makes this node and the leader act on a measurement.
    pub fn set_space(&self, space: Space) {
        self.inner.space.send_replace(space);
    }

    /// Returns the measurements of the other voters that answer within half a second, and the
    /// number of all voters. Deadlines adapt their speed to them.
    pub async fn space_elsewhere(&self) -> (Vec<(NodeId, Space)>, usize) {
        let mut voters = self.status().await.nodes;
        voters.retain(|node| node.role != Role::Learner);
        let low = voters
            .iter()
            .map(|node| node.space)
            .chain([*self.inner.space.borrow()])
            .filter(Space::is_low);
        let least = low.filter_map(|space| Some(space.disk?.free_bytes)).min();
        self.inner.brake.free_bytes.store(least.unwrap_or(u64::MAX), Ordering::Relaxed);
        let others = voters.iter().filter(|node| node.reachable && node.id != self.node());
        (others.map(|node| (node.id, node.space)).collect(), voters.len())
    }

    /// Adapts compactions to the free space, and returns the part of it that earlier writes are
    /// going to need. May block.
    pub fn plan_disk_space(&self) -> u64 {
        self.inner.state.regulate_compactions();
        self.inner.state.promised_bytes()
    }
}

/// Runs until `stop` is cancelled, but finishes its current step.
pub(crate) async fn reclaim(
    state: State,
    space: watch::Receiver<Space>,
    fail_stop: FailStop,
    stop: CancellationToken,
) {
    if let Err(error) = (Reclaimer { state, space, stop }).run().await {
        fail_stop.stop_at_io(&error);
    }
}

struct Reclaimer {
    state: State,
    space: watch::Receiver<Space>,
    stop: CancellationToken,
}

impl Reclaimer {
    async fn run(mut self) -> io::Result<()> {
        while timeout(INTERVAL_SHORT, self.stop.cancelled()).await.is_err()
            && self.pause(INTERVAL - INTERVAL_SHORT).await
        {
            self.search().await?;
        }
        Ok(())
    }

    /// Ends early if a shortage begins or ends.
    async fn search(&mut self) -> io::Result<()> {
        let (state, is_short) = (self.state.clone(), self.space.borrow().is_short());
        let mut plan = run_blocking(move || state.begin_reclaim(is_short)).await?;
        loop {
            let has_freed;
            let (state, start) = (self.state.clone(), Instant::now());
            (has_freed, plan) =
                run_blocking(move || Ok((state.reclaim(&mut plan, is_short)?, plan))).await?;
            let pause = INTERVAL.min(start.elapsed() * if has_freed { 1 } else { PAUSE_FACTOR });
            if plan.is_finished()
                || !self.pause(pause).await
                || self.space.borrow().is_short() != is_short
            {
                return Ok(());
            }
        }
    }

    /// Pauses unless the disk is short of space. Returns false if the node stops.
    async fn pause(&mut self, time: Duration) -> bool {
        let paused = timeout(time, self.space.wait_for(Space::is_short));
        self.stop.run_until_cancelled(paused).await.is_some()
    }
}
