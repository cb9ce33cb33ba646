//! Monitors free disk space and memory. A node that runs out of either stops, so the leader rejects
//! new tasks while there is still enough space to complete the existing tasks.
//!
//! 1. Each node measures its own disk and memory. The leader asks the other voters, and rejects
//!    enqueues if a voter has too little space, because that voter could not store the tasks.
//! 2. A failed measurement is ignored. If the disk has failed, the next write stops the node.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_replica::{Replica, Resource, Shortage, Space};
use ferry_system::files::measure_disk;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::ballast::Ballast;
use crate::budget::Budget;
use crate::config::Config;
use crate::memory::Memory;

pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while writes could use up the free space within a longer one.
pub(crate) const INTERVAL_SHORT: Duration = Duration::from_millis(100);
/// More than a node writes in the long interval.
const PLENTY_BYTES: u64 = 1 << 30;
/// Below this, the allocator returns its freed pages at each measurement.
const UNUSED_BYTES_MIN: u64 = 128 << 20;

/// Free disk space and memory of this node. On the leader, also those of the other voters.
pub(crate) struct ResourceMonitor {
    config: Arc<Config>,
    owner: Arc<Memory>,
    ballast: Ballast,
    pub(crate) disk: ResourceGauge,
    /// Without the reserved memory.
    pub(crate) memory: ResourceGauge,
    pub(super) rows_kept: u64,
    quota_bytes: AtomicU64,
    unused_memory_bytes: AtomicU64,
    measured_index: AtomicU64,
    /// 0 until the disk has been measured.
    disk_size_bytes: AtomicU64,
    pub(crate) state_bytes: AtomicU64,
    budget: Mutex<Budget>,
    /// Notified when a request has taken space, or a shortage has begun or ended.
    pub(crate) changed: Notify,
}

/// The free space of one resource, and the minimum below which new tasks are rejected.
pub(crate) struct ResourceGauge {
    resource: Resource,
    free_min_bytes: u64,
    measurement: Mutex<Measurement>,
}

#[derive(Default)]
struct Measurement {
    /// Result of the last successful measurement.
    free_bytes: Option<u64>,
    has_failed: bool,
}

/// A change that is logged.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    ShortageBegan,
    ShortageEnded,
    MeasurementFailed,
}

impl ResourceMonitor {
    /// Measures once, then starts a loop that measures every second. The caller must stop the loop.
    pub(crate) async fn start(
        config: &Config,
        owner: Arc<Memory>,
        replica: Replica,
    ) -> (Arc<Self>, JoinHandle<()>) {
        let monitor = Arc::new(Self {
            config: Arc::new(config.clone()),
            rows_kept: owner.rows_kept(config),
            owner,
            ballast: Ballast::new(config),
            disk: ResourceGauge::new(Resource::Disk, config.disk_free_min_bytes),
            memory: ResourceGauge::new(Resource::Memory, config.memory_free_min_bytes),
            quota_bytes: AtomicU64::default(),
            unused_memory_bytes: AtomicU64::default(),
            measured_index: AtomicU64::default(),
            disk_size_bytes: AtomicU64::default(),
            state_bytes: AtomicU64::default(),
            budget: Mutex::default(),
            changed: Notify::new(),
        });
        monitor.measure(replica.clone()).await;
        let usage = replica.view(|_, machine| machine.usage());
        monitor.budget().update(vec![(config.node, monitor.own_space())], 1, usage, 0);
        (Arc::clone(&monitor), tokio::spawn(monitor.run(replica)))
    }

    pub(crate) fn budget(&self) -> MutexGuard<'_, Budget> {
        self.budget.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the size of the disk, or `None` if it was never measured.
    pub(crate) fn disk_size_bytes(&self) -> Option<u64> {
        Some(self.disk_size_bytes.load(Ordering::Relaxed)).filter(|&size| size > 0)
    }

    pub(crate) fn own_space(&self) -> Space {
        Space {
            index: Some(self.measured_index.load(Ordering::Relaxed)),
            shortage: self.disk.shortage().or_else(|| self.memory.shortage()),
            disk: self.disk.level(),
            memory: self.memory.level(),
            quota_bytes: (self.memory.level().filter(|it| it.free_min_bytes > 0))
                .map(|_| self.quota_bytes.load(Ordering::Relaxed)),
            unused_memory_bytes: self.unused_memory_bytes.load(Ordering::Relaxed),
        }
    }

    async fn run(self: Arc<Self>, replica: Replica) {
        tokio::select! {
                biased;
                () = self.keep_measuring(&replica) => {}
                () = super::budget_keeper::run(&self, &replica) => {}
                () = super::archive_keeper::run(&self, &replica) => {}
        }
    }

    async fn keep_measuring(&self, replica: &Replica) {
        let (mut checked_at, mut index) = (Instant::now(), replica.applied_index());
        loop {
            replica.set_space(self.own_space());
            let is_tight = [&self.disk, &self.memory]
                .iter()
                .filter_map(|it| it.free_bytes())
                .any(|free| free < PLENTY_BYTES);
            sleep(if is_tight { INTERVAL_SHORT } else { INTERVAL }).await;
            // A busy node would take the freed pages again, so it keeps them while it can.
            let space = self.own_space();
            let mut purges = space.memory.is_some() && space.unused_memory_bytes < UNUSED_BYTES_MIN;
            if checked_at.elapsed() >= INTERVAL {
                purges |= std::mem::replace(&mut index, replica.applied_index()) == index;
                checked_at = Instant::now();
            }
            if purges {
                let _ = tokio::task::spawn_blocking(ferry_system::allocator::purge).await;
            }
            let was_short = self.own_space().shortage.is_some();
            self.measure(replica.clone()).await;
            if self.own_space().shortage.is_some() != was_short {
                self.changed.notify_one();
            }
        }
    }

    async fn measure(&self, replica: Replica) {
        let (config, owner) = (Arc::clone(&self.config), Arc::clone(&self.owner));
        let (ballast, index) = (self.ballast.clone(), replica.applied_index());
        // A disk that hangs must not block a thread of the runtime.
        let measure = move || {
            let promised = replica.plan_disk_space();
            let disk = measure_disk(&config.data_dir)
                .map(|it| (it.size_bytes, ballast.adapt(it.free_bytes, promised)));
            let memory = owner.measure(&config, replica.view(|_, machine| machine.usage().bytes));
            (disk, memory, replica.state_bytes())
        };
        // An error means that the runtime is shutting down.
        let Ok((disk, memory, state)) = tokio::task::spawn_blocking(measure).await else { return };
        self.state_bytes.store(state, Ordering::Relaxed);
        if let Ok((size_bytes, _)) = disk {
            self.disk_size_bytes.store(size_bytes, Ordering::Relaxed);
        }
        self.disk.record_and_log(&disk.map(|(_, free_bytes)| free_bytes));
        if let Some(Ok(memory)) = &memory {
            self.quota_bytes.store(memory.quota_bytes, Ordering::Relaxed);
            self.unused_memory_bytes.store(memory.unused_bytes, Ordering::Relaxed);
        }
        if let Some(memory) = memory {
            self.memory.record_and_log(&memory.map(|it| it.free_bytes));
        }
        self.measured_index.store(index.get(), Ordering::Relaxed);
    }
}

impl ResourceGauge {
    fn new(resource: Resource, free_min_bytes: u64) -> Self {
        Self { resource, free_min_bytes, measurement: Mutex::default() }
    }

    /// Returns the result of the last successful measurement, or `None` if there was none.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.measurement.lock().unwrap_or_else(PoisonError::into_inner).free_bytes
    }

    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.level().filter(|it| it.free_bytes < it.free_min_bytes)
    }

    fn level(&self) -> Option<Shortage> {
        let (resource, free_min_bytes) = (self.resource.into(), self.free_min_bytes);
        self.free_bytes().map(|free_bytes| Shortage { resource, free_bytes, free_min_bytes })
    }

    fn record_and_log(&self, result: &io::Result<u64>) {
        let change = self.record(result);
        let (resource, free_min_bytes) = (self.resource, self.free_min_bytes);
        let free_bytes = self.free_bytes();
        match change {
            Some(Change::ShortageBegan) => {
                tracing::warn!(?resource, free_bytes, free_min_bytes, "too little free space");
            }
            Some(Change::ShortageEnded) => {
                tracing::info!(?resource, free_bytes, free_min_bytes, "enough free space again");
            }
            Some(Change::MeasurementFailed) => {
                tracing::warn!(?resource, ?result, "cannot measure the free space");
            }
            None => {}
        }
    }

    fn record(&self, result: &io::Result<u64>) -> Option<Change> {
        let was_short = self.shortage().is_some();
        let mut measurement = self.measurement.lock().unwrap_or_else(PoisonError::into_inner);
        let had_failed = std::mem::replace(&mut measurement.has_failed, result.is_err());
        let Ok(free) = result else { return (!had_failed).then_some(Change::MeasurementFailed) };
        measurement.free_bytes = Some(*free);
        match (was_short, *free < self.free_min_bytes) {
            (false, true) => Some(Change::ShortageBegan),
            (true, false) => Some(Change::ShortageEnded),
            (false, false) | (true, true) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gauge(free_min_bytes: u64) -> ResourceGauge {
        ResourceGauge::new(Resource::Disk, free_min_bytes)
    }

    #[test]
    fn less_than_the_minimum_is_a_shortage() {
        let gauge = gauge(100);
        for (free_bytes, is_short) in [(101, false), (100, false), (99, true), (0, true)] {
            gauge.record(&Ok(free_bytes));
            let resource = Resource::Disk.into();
            let shortage = Shortage { resource, free_bytes, free_min_bytes: 100 };
            assert_eq!(gauge.shortage(), is_short.then_some(shortage));
            assert_eq!(gauge.free_bytes(), Some(free_bytes));
        }
    }

    #[test]
    fn the_beginning_and_the_end_of_a_shortage_are_reported() {
        let gauge = gauge(100);
        let changes: Vec<_> =
            [500, 99, 98, 0, 100, 99].into_iter().map(|free| gauge.record(&Ok(free))).collect();
        let (began, ended) = (Some(Change::ShortageBegan), Some(Change::ShortageEnded));
        assert_eq!(changes, [None, began, None, None, ended, Some(Change::ShortageBegan)]);
    }

    #[test]
    fn a_shortage_at_the_start_is_reported() {
        assert_eq!(gauge(100).record(&Ok(1)), Some(Change::ShortageBegan));
    }

    #[test]
    fn a_failed_measurement_is_reported_once_and_changes_nothing() {
        let gauge = gauge(100);
        let failed = || Err(io::ErrorKind::Other.into());
        assert_eq!(gauge.record(&failed()), Some(Change::MeasurementFailed));
        assert_eq!((gauge.free_bytes(), gauge.shortage()), (None, None));
        gauge.record(&Ok(99));
        assert_eq!(gauge.record(&failed()), Some(Change::MeasurementFailed));
        assert_eq!(gauge.record(&failed()), None);
        assert_eq!(gauge.free_bytes(), Some(99));
        assert!(gauge.shortage().is_some());
        assert_eq!(gauge.record(&Ok(100)), Some(Change::ShortageEnded));
    }

    #[test]
    fn a_minimum_of_zero_disables_the_check() {
        let gauge = gauge(0);
        assert_eq!(gauge.record(&Ok(0)), None);
        assert_eq!(gauge.shortage(), None);
    }

    #[test]
    fn free_disk_space_is_measured_in_existing_directories() {
        let directory = tempfile::tempdir().expect("the directory can be created");
        let disk = measure_disk(directory.path()).expect("the directory exists");
        assert!((1..=disk.size_bytes).contains(&disk.free_bytes));
        let missing = measure_disk(&directory.path().join("missing"));
        assert_eq!(missing.err().map(|error| error.kind()), Some(io::ErrorKind::NotFound));
    }
}
