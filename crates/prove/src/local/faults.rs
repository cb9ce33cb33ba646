use std::fs;
use std::time::Duration;

use ferry_local_cluster::Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM};
use serde_json::json;
use tokio::time::sleep;

use super::{Disk, LocalCluster, Network};
use crate::experiment::{READY_TIMEOUT, wait_for_leader};
use crate::{Error, FaultKind, RunningWorkload, wait_for};

/// Time in which a node notices that its disk is full or hangs.
const NOTICE_TIME: Duration = Duration::from_secs(4);
/// A slow disk stops this many times, for [`STALL`] each.
const STALLS: usize = 8;
const STALL: Duration = Duration::from_millis(300);
/// Number of times that all disks stop together, each longer than an election timeout.
const LONG_STALLS: usize = 3;
const LONG_STALL: Duration = Duration::from_secs(2);

impl LocalCluster {
    /// Causes the next fault, and repairs it after the cluster has accepted tasks again.
    pub(crate) async fn next_fault(&mut self, load: &RunningWorkload) -> Result<(), Error> {
        let (history, servers) = (load.history(), self.servers());
        let (number, kinds) = (history.faults().len(), self.faults.len());
        let kind = self.faults[number % kinds];
        let leader = wait_for_leader(&servers).await?;
        let hits_follower = matches!(kind, FaultKind::DiskFull | FaultKind::ClockJumped);
        let id = if hits_follower { leader % servers.len() as u64 + 1 } else { leader };
        history.fault_begins(kind, id);
        self.cause(kind, id, number / kinds).await.map_err(Error::cannot("cause a fault"))?;
        load.wait_for_progress().await?;
        self.repair(kind, id).map_err(Error::cannot("repair a fault"))?;
        wait_for_leader(&servers).await?;
        history.fault_ends(id);
        Ok(())
    }

    /// Causes a fault. Faults that stop the whole cluster are already over on return.
    async fn cause(&mut self, kind: FaultKind, id: u64, round: usize) -> std::io::Result<()> {
        let at = id as usize - 1;
        match kind {
            FaultKind::Killed => self.nodes[at].process.signal(SIGKILL),
            FaultKind::Terminated => self.nodes[at].process.signal(SIGTERM),
            FaultKind::Frozen => self.nodes[at].process.signal(SIGSTOP),
            FaultKind::CutOff | FaultKind::Firewalled => match &self.network {
                Network::Proxies(proxies) => proxies.cut_off(Some(id)),
                Network::Namespaces(all) if kind == FaultKind::CutOff => all.filter(id, "drop")?,
                Network::Namespaces(all) => all.filter(id, "reject with tcp reset")?,
            },
            FaultKind::PowerLost => {
                self.nodes.iter().for_each(|node| node.process.signal(SIGKILL));
                self.nodes.iter_mut().for_each(|node| node.process.wait());
                self.disks.iter().try_for_each(Disk::lose_power)?;
                self.nodes.iter_mut().try_for_each(|node| node.start(&self.network))?;
            }
            FaultKind::DiskHung => {
                self.disks[at].freeze()?;
                sleep(NOTICE_TIME).await;
            }
            FaultKind::DiskSlow => {
                for _ in 0..STALLS {
                    self.disks[at].freeze()?;
                    sleep(STALL).await;
                    self.disks[at].thaw()?;
                }
            }
            FaultKind::DiskFull => {
                let filler = self.disks[at].fill()?;
                sleep(NOTICE_TIME).await;
                drop(filler);
            }
            FaultKind::AllDisksSlow => {
                for _ in 0..LONG_STALLS {
                    self.disks.iter().try_for_each(Disk::freeze)?;
                    sleep(LONG_STALL).await;
                    self.disks.iter().try_for_each(Disk::thaw)?;
                }
            }
            FaultKind::AllDisksFull => {
                let fillers = self.disks.iter().map(Disk::fill).collect::<Result<Vec<_>, _>>()?;
                sleep(NOTICE_TIME).await;
                // The nodes may have stopped, or be about to.
                self.nodes.iter().for_each(|node| node.process.signal(SIGKILL));
                drop(fillers);
                self.nodes.iter_mut().try_for_each(|node| node.start(&self.network))?;
            }
            FaultKind::ClockJumped => {
                fs::write(&self.nodes[at].clock, ["3600", "-3600"][round % 2])?;
                let (server, body) = (&self.nodes[at].server, json!({"to": id}));
                // The node may still be catching up after the previous fault.
                let transfer =
                    async || server.post("/v1/cluster/transfer-leader", &body).await.ok();
                let transferred = wait_for("the node to lead", READY_TIMEOUT, transfer).await;
                transferred.map_err(std::io::Error::other)?;
            }
        }
        Ok(())
    }

    fn repair(&mut self, kind: FaultKind, id: u64) -> std::io::Result<()> {
        let at = id as usize - 1;
        match kind {
            FaultKind::Killed | FaultKind::Terminated => self.nodes[at].start(&self.network)?,
            FaultKind::Frozen => self.nodes[at].process.signal(SIGCONT),
            FaultKind::CutOff | FaultKind::Firewalled => match &self.network {
                Network::Proxies(proxies) => proxies.cut_off(None),
                Network::Namespaces(all) => all.remove_filters()?,
            },
            FaultKind::DiskHung | FaultKind::DiskFull => {
                if kind == FaultKind::DiskHung {
                    self.disks[at].thaw()?;
                }
                // The node may have stopped, or be about to.
                self.nodes[at].process.signal(SIGKILL);
                self.nodes[at].start(&self.network)?;
            }
            FaultKind::ClockJumped => fs::write(&self.nodes[at].clock, "0")?,
            FaultKind::PowerLost
            | FaultKind::DiskSlow
            | FaultKind::AllDisksSlow
            | FaultKind::AllDisksFull => {}
        }
        Ok(())
    }
}
