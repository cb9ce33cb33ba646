//! Rejects an entry that stops every node, once all members have agreed to.
//!
//! A member agrees by starting with the same setting, which it refuses if it has applied the entry.
//! No client can therefore have got an answer from a rejected entry.

use std::sync::Arc;
use std::time::Duration;

use ferry_types::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{interval, sleep};

use super::applier::Progress;
use crate::RejectedEntry;
use crate::peer::PeerClient;
use crate::raft::Raft;

/// Time between two questions to the members.
const INTERVAL: Duration = Duration::from_millis(200);
/// Number of questions before the first warning, and between two warnings.
const WARN_FIRST: u64 = 10;
const WARN_EVERY: u64 = 25;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Rejection {
    pub(crate) entry: RejectedEntry,
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) progress: watch::Receiver<Progress>,
    /// Lets the applier pass the entry.
    pub(crate) is_agreed: watch::Sender<bool>,
}

impl Rejection {
    pub(crate) async fn run(mut self) {
        let index = self.entry.index;
        if self.progress.borrow().index.get() < index {
            self.wait_for_agreement().await;
        }
        self.is_agreed.send_replace(true);
        if self.progress.wait_for(|progress| progress.index.get() >= index).await.is_err() {
            return;
        }
        // Without the setting, this node and new members must not meet the entry again.
        while self.raft.metrics().borrow_watched().purged.is_none_or(|id| id.index < index) {
            let snapshot = self.raft.metrics().borrow_watched().snapshot;
            let triggered = match snapshot.is_some_and(|id| id.index >= index) {
                true => self.raft.trigger().purge_log(index).await,
                false => self.raft.trigger().snapshot().await,
            };
            if triggered.is_err() {
                return;
            }
            sleep(INTERVAL).await;
        }
        tracing::warn!("entry {index} is rejected; remove reject_entry once all nodes say so");
        if self.progress.borrow().deadlines_held {
            tracing::warn!("deadlines are held until a node without reject_entry leads");
        }
    }

    async fn wait_for_agreement(&self) {
        let (index, mut ticks) = (self.entry.index, interval(INTERVAL));
        for round in 1.. {
            ticks.tick().await;
            let Some(obstacle) = self.obstacle().await else { return };
            if round % WARN_EVERY == WARN_FIRST {
                tracing::warn!(
                    "entry {index} is not rejected, because {obstacle}; this node applies no writes \
                     from that entry on, until this changes or you remove reject_entry"
                );
            }
        }
    }

    /// Asks the members. Returns the reason why the entry must not be rejected yet, if any.
    async fn obstacle(&self) -> Option<String> {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let own = self.progress.borrow().rejected;
        let ask = async |node: NodeId, address: &str| {
            if node == self.peers.handshake.node {
                return (node, Some(own));
            }
            let status = self.peers.status(node, address, ANSWER_TIMEOUT).await.ok();
            (node, status.map(|status| (status.rejected, status.has_reached_rejected)))
        };
        let mut asked = Vec::new();
        for (node, member) in members.nodes() {
            asked.push(ask(NodeId::new(*node), &member.address.peer));
        }
        obstacle(self.entry, &futures::future::join_all(asked).await)
    }
}

/// `answers` contains the entry that each member rejects, and true if it has failed there.
fn obstacle(entry: RejectedEntry, answers: &[(NodeId, Option<(u64, bool)>)]) -> Option<String> {
    let differs = |(index, _): (u64, bool)| index != entry.index;
    if let Some((node, _)) = answers.iter().find(|(_, answer)| answer.is_some_and(differs)) {
        return Some(format!("node {node} runs without this value of reject_entry"));
    }
    let silent: Vec<_> = answers.iter().filter(|(_, answer)| answer.is_none()).collect();
    let is_tolerated = entry.on_majority && 2 * silent.len() < answers.len();
    if let Some((node, _)) = silent.first().filter(|_| !is_tolerated) {
        return Some(format!("node {node} does not answer; it may have applied the entry"));
    }
    let has_failed = answers.iter().any(|(_, answer)| answer.is_some_and(|(_, failed)| failed));
    (!has_failed).then(|| "no node has failed to apply it".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_must_agree_and_one_must_have_failed() {
        let is_agreed = |on_majority, answers: [Option<(u64, bool)>; 3]| {
            let answers: Vec<_> = (1..).map(NodeId::new).zip(answers).collect();
            obstacle(RejectedEntry { index: 7, on_majority }, &answers).is_none()
        };
        let (failed, behind, other) = (Some((7, true)), Some((7, false)), Some((0, true)));
        assert!(is_agreed(false, [failed, behind, behind]));
        assert!(!is_agreed(false, [behind, behind, behind]));
        assert!(!is_agreed(false, [failed, failed, None]));
        assert!(is_agreed(true, [failed, failed, None]));
        assert!(!is_agreed(true, [failed, None, None]));
        assert!(!is_agreed(true, [failed, failed, other]));
    }
}
