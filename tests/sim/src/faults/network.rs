//! Faults of the links between nodes. Clients can always reach all nodes.

use std::time::Duration;

use tokio::time::sleep;

use super::{Incident, wait_before_repair};
use crate::kernel::{self, HostId, Link, LinkState};
use crate::{random, timeline};

/// Time in which a node must notice that it is isolated.
const NOTICE_TIME: Duration = Duration::from_secs(3);

impl Incident<'_> {
    pub(super) async fn isolate(&self) {
        let check = async {
            self.expect_failover().await;
            if self.is_alone {
                sleep(NOTICE_TIME).await;
                if self.cluster.server(self.host).get("/readyz").await.is_ok() {
                    timeline::fail(format!(
                        "host {} is isolated, but claims to be ready",
                        self.host
                    ));
                }
            }
        };
        self.change_links(cut(), |from, to| from == 0 || to == 0, check).await;
    }

    pub(super) async fn split(&self) {
        let group = |position| position < 2;
        self.change_links(cut(), |from, to| group(from) != group(to), wait_before_repair()).await;
    }

    pub(super) async fn cut_one_way(&self) {
        let can_send = random::one_in(2);
        let is_cut = |from, to| if can_send { to == 0 } else { from == 0 };
        self.change_links(cut(), is_cut, wait_before_repair()).await;
    }

    pub(super) async fn bridge(&self) {
        let bridge = self.others.len() / 2;
        let is_cut = |from: usize, to| from.min(to) < bridge && bridge < from.max(to);
        self.change_links(cut(), is_cut, wait_before_repair()).await;
    }

    /// Gives each of five nodes a different majority. With three nodes, one link is cut.
    pub(super) async fn ring(&self) {
        let is_cut = |from: usize, to| matches!(from.abs_diff(to), 2 | 3);
        self.change_links(cut(), is_cut, wait_before_repair()).await;
    }

    pub(super) async fn slow_down_network(&self) {
        let (extra_latency_max, loss_percent) = (random::millis(30..2_000), random::pick(&[0, 20]));
        let link = Link { extra_latency_max, loss_percent, ..Link::default() };
        self.change_links(link, |from, to| from == 0 || to == 0, wait_before_repair()).await;
    }

    /// Changes some links for a while. `is_changed` gets the positions of the sender and the
    /// receiver; the victim has position 0.
    async fn change_links(
        &self,
        link: Link,
        is_changed: impl Fn(usize, usize) -> bool,
        until: impl Future<Output = ()>,
    ) {
        let hosts = || [self.host].into_iter().chain(self.others.iter().copied()).enumerate();
        let pairs = hosts().flat_map(|from| hosts().map(move |to| (from, to)));
        let pairs = pairs.filter(|(from, to)| from != to && is_changed(from.0, to.0));
        let pairs: Vec<(HostId, HostId)> = pairs.map(|(from, to)| (from.1, to.1)).collect();
        let names: Vec<_> = pairs.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        let effect = match link.state {
            LinkState::Open => "delay",
            LinkState::Dropping => "drop",
            LinkState::Rejecting => "reject",
        };
        tracing::info!("these links {effect} packets: {}", names.join(" "));
        let set = |link| {
            for (from, to) in &pairs {
                kernel::with(|kernel| kernel.network.links[*from][*to] = link);
            }
        };
        set(link);
        until.await;
        set(Link::default());
        tracing::info!("these links work again: {}", names.join(" "));
    }
}

fn cut() -> Link {
    let state = if random::one_in(3) { LinkState::Rejecting } else { LinkState::Dropping };
    Link { state, ..Link::default() }
}
