//! Faults of processes and disks.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Incident, expect_recovery, wait_before_repair};
use crate::cluster::{CHECK_INTERVAL, Crash};
use crate::kernel::{self, Disk, HostId, Space};
use crate::random;

const CRASHES: [Crash; 2] = [Crash::Kill, Crash::PowerLoss];

impl Incident<'_> {
    pub(super) async fn crash(&self, crash: Crash) {
        self.keep_down(self.host, crash, self.expect_failover()).await;
    }

    pub(super) async fn crash_all(&self, crash: Crash) {
        let crash = |host| self.keep_down(host, crash, sleep(random::millis(15..4_000)));
        join_all(self.cluster.hosts().into_iter().map(crash)).await;
    }

    pub(super) async fn crash_midway(&self) {
        self.run_to_random_sync().await;
        self.keep_down(self.host, random::pick(&CRASHES), async {}).await;
        if self.is_alone {
            expect_recovery(self.cluster).await;
        }
    }

    pub(super) async fn fail_midway(&self) {
        self.run_to_random_sync().await;
        if random::one_in(3) {
            self.fill_disk(Space::Exhausted).await;
        } else {
            self.fail_sync().await;
        }
    }

    /// Starts an operation with many syncs, and returns just before a random one of them ends.
    async fn run_to_random_sync(&self) {
        let step = random::below(24) as u8;
        if random::one_in(2) {
            // The node then recovers its files, and often receives a snapshot.
            let purge_logs = async {
                self.expect_failover().await;
                join_all(self.others.iter().map(|host| self.request_snapshot(*host))).await;
            };
            self.keep_down(self.host, random::pick(&CRASHES), purge_logs).await;
            self.disk(|disk| disk.hangs_after = Some(step));
            sleep(4 * CHECK_INTERVAL).await;
        } else {
            self.disk(|disk| disk.hangs_after = Some(step));
            let _ = timeout(CHECK_INTERVAL, self.request_snapshot(self.host)).await;
        }
        self.disk(|disk| (disk.hangs_after, disk.is_hanging) = (None, false));
    }

    /// Kills a new node while it creates its files, and starts it again.
    pub(super) async fn interrupt_first_start(&self) {
        let step = random::below(16) as u8;
        self.disk(|disk| disk.hangs_after = Some(step));
        sleep(CHECK_INTERVAL).await;
        self.disk(|disk| (disk.hangs_after, disk.is_hanging) = (None, false));
        self.keep_down(self.host, Crash::Kill, async {}).await;
    }

    pub(super) async fn keep_down(
        &self,
        host: HostId,
        crash: Crash,
        until: impl Future<Output = ()>,
    ) {
        self.cluster.crash(host, crash);
        self.cluster.node(host).holds += 1;
        until.await;
        self.cluster.node(host).holds -= 1;
        self.cluster.start_node(host);
    }

    pub(super) async fn freeze(&self) {
        let Some(id) = self.cluster.node(self.host).process.as_ref().map(|it| it.id) else {
            return;
        };
        kernel::with(|kernel| kernel.set_frozen(id, true));
        self.expect_failover().await;
        kernel::with(|kernel| kernel.set_frozen(id, false));
    }

    pub(super) async fn slow_down_disk(&self) {
        let delay = random::millis(60..2_000);
        self.disk(|disk| disk.delay = delay);
        wait_before_repair().await;
        self.disk(|disk| disk.delay = Duration::ZERO);
    }

    pub(super) async fn slow_down_all_disks(&self) {
        let delay = random::millis(200..2_000);
        self.all_disks(|disk| disk.delay = delay);
        for host in self.others.iter().skip(1).filter(|_| random::one_in(2)) {
            kernel::with(|kernel| kernel.hosts[*host].disk.delay = Duration::ZERO);
        }
        wait_before_repair().await;
        self.crash(Crash::Kill).await;
        self.all_disks(|disk| disk.delay = Duration::ZERO);
    }

    pub(super) async fn fill_all_disks(&self) {
        self.all_disks(|disk| disk.space = Space::Low);
        wait_before_repair().await;
        if random::one_in(2) {
            self.crash_all(Crash::PowerLoss).await;
        }
        self.all_disks(|disk| disk.space = Space::Plenty);
    }

    pub(super) async fn hang_disk(&self) {
        self.disk(|disk| disk.is_hanging = true);
        self.expect_failover().await;
        self.disk(|disk| disk.is_hanging = false);
    }

    pub(super) async fn fail_sync(&self) {
        self.disk(|disk| disk.fails_next_sync = true);
        self.expect_failover().await;
        self.disk(|disk| disk.fails_next_sync = false);
        // Reveals data that only seems to be on disk.
        if random::one_in(2) {
            self.keep_down(self.host, Crash::PowerLoss, async {}).await;
        }
    }

    pub(super) async fn fill_disk(&self, space: Space) {
        self.disk(|disk| disk.space = space);
        wait_before_repair().await;
        self.disk(|disk| disk.space = Space::Plenty);
    }

    fn all_disks(&self, change: impl Fn(&mut Disk)) {
        for host in self.others.iter().chain([&self.host]) {
            kernel::with(|kernel| change(&mut kernel.hosts[*host].disk));
        }
    }

    fn disk(&self, change: impl FnOnce(&mut Disk)) {
        kernel::with(|kernel| change(&mut kernel.hosts[self.host].disk));
    }
}
