//! The law of splits: a node that cannot reach a working majority is not ready within two seconds,
//! and its streams end. A majority goes on. No stale read is older than it says.

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use ferry_prove::{Error, Server, common_leader};
use futures::future::join_all;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::cluster::Cluster;
use crate::kernel::{self, HostId, Link, LinkState};
use crate::{faults, random, timeline};

const NOTICE_TIME: Duration = Duration::from_secs(2);
const SPLIT_TIME: Duration = Duration::from_secs(5);
/// Covers several split votes between distant nodes.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(150);
/// A little longer than the lease of the leader.
const FREEZE_TIME: Duration = Duration::from_millis(1_100);

/// The links that drop packets, by the positions of sender and receiver. The leader has position 0.
type Split = Vec<(usize, usize)>;

/// Returns each set of links of three nodes. For five, returns each split into two groups, in one
/// direction and in both, some random sets, and one in which the others need the only voter that the
/// leader still reaches.
fn splits(size: usize) -> Vec<Split> {
    let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
    let links: Split = pairs.filter(|(from, to)| from != to).collect();
    let those = |is_cut: &dyn Fn(usize, usize, usize) -> bool| -> Split {
        let links = links.iter().copied().enumerate();
        links.filter(|(at, (from, to))| is_cut(*at, *from, *to)).map(|it| it.1).collect()
    };
    let has = |set: u32, member: usize| set >> member & 1 == 1;
    if size == 3 {
        return (1..1 << links.len()).map(|set| those(&|at, _, _| has(set, at))).collect();
    }
    let groups = 1..(1 << size) - 1;
    let one_way = groups.clone().map(|it| those(&|_, from, to| has(it, from) && !has(it, to)));
    let both = groups.step_by(2).map(|it| those(&|_, from, to| has(it, from) != has(it, to)));
    let random = (0..15).map(|_| those(&|_, _, _| random::one_in(3)));
    let pinned =
        those(&|_, from, to| ![0b0011, 0b1110].iter().any(|it| has(*it, from) && has(*it, to)));
    [pinned].into_iter().chain(one_way).chain(both).chain(random).collect()
}

/// Returns true if no link within some majority is cut. Otherwise, the only node that reaches a
/// majority may have too short a log to be elected.
fn has_intact_majority(split: &Split, size: usize) -> bool {
    let is_intact = |set: u32| !split.iter().any(|(from, to)| set >> from & set >> to & 1 == 1);
    (0..1_u32 << size).any(|set| 2 * set.count_ones() as usize > size && is_intact(set))
}

/// Returns true if a node is linked in both directions with one that has such links with a majority.
fn reaches_majority(split: &Split, size: usize, node: usize) -> bool {
    let are_linked = |a, b| !split.contains(&(a, b)) && !split.contains(&(b, a));
    let can_lead = |leader| 2 * (0..size).filter(|it| are_linked(leader, *it)).count() > size;
    (0..size).any(|leader| are_linked(node, leader) && can_lead(leader))
}

pub(crate) async fn check(directory: PathBuf, size: usize) -> Result<(), Error> {
    let cluster = &Cluster::start(directory, size, false)?;
    cluster.wait_until_healthy().await;
    let task = cluster.server(1).post("/v1/queues/q/tasks", &json!({"payload": 0})).await?;
    cluster.server(1).put("/v1/queues/assigned", &json!({"assign": "least_loaded"})).await?;
    let watch = format!("/v1/tasks/{}/watch", task["id"].as_str().unwrap_or_default());
    // The time and the index of each acknowledged write.
    let writes = RefCell::new(Vec::new());
    let each_split = async {
        check_freeze(cluster).await;
        for split in splits(size) {
            faults::expect_recovery(cluster).await;
            check_split(cluster, &split, &watch).await;
        }
    };
    tokio::select! {
        () = each_split => {}
        _ = join_all(cluster.servers.iter().map(|it| write(it, &writes))) => {}
        _ = join_all(cluster.servers.iter().map(|it| read(it, &writes))) => {}
    }
    timeline::record(|outcome| outcome.calls = writes.borrow().len());
    Ok(())
}

/// A pause of all nodes, as on a laptop, costs no election, and little more than its own length.
async fn check_freeze(cluster: &Cluster) {
    let set_frozen = |is_frozen| {
        for id in
            cluster.hosts().iter().filter_map(|it| Some(cluster.node(*it).process.as_ref()?.id))
        {
            kernel::with(|kernel| kernel.set_frozen(id, is_frozen));
        }
    };
    let leader = common_leader(&cluster.servers).await;
    set_frozen(true);
    sleep(FREEZE_TIME).await;
    set_frozen(false);
    let task = json!({"payload": 0});
    if timeout(FREEZE_TIME, cluster.server(1).post("/v1/queues/q/tasks", &task)).await.is_err() {
        timeline::fail("all nodes run again, but a write still waits");
    }
    if common_leader(&cluster.servers).await != leader {
        timeline::fail("a pause of all nodes has replaced the leader");
    }
}

async fn check_split(cluster: &Cluster, split: &Split, watch: &str) {
    let leader = common_leader(&cluster.servers).await;
    let mut hosts = cluster.hosts();
    hosts.sort_by_key(|host| Some(*host as u64) != leader);
    let is_cut_off = |(at, _): &(usize, &HostId)| !reaches_majority(split, hosts.len(), *at);
    let cut_off = hosts.iter().enumerate().filter(is_cut_off).map(|(_, it)| cluster.server(*it));
    let mut streams = Vec::new();
    for server in cut_off.clone() {
        let worker = format!("/v1/workers/w{}", random::below(1_000_000_000));
        let registered = server.put(&worker, &json!({"queues": ["assigned"], "slots": 1})).await;
        registered.unwrap_or_else(|error| timeline::fail(error));
        for path in ["/v1/events".into(), watch.into(), format!("{worker}/assignments")] {
            let stream = server.raw_get(&path).send().await.and_then(|it| it.error_for_status());
            streams.push((server.id, path, stream.unwrap_or_else(|error| timeline::fail(error))));
        }
    }
    let links: Vec<_> = split.iter().map(|(from, to)| (hosts[*from], hosts[*to])).collect();
    tracing::info!("{leader:?} leads, and these links drop packets: {links:?}");
    let set = |state| {
        for (from, to) in &links {
            kernel::with(|it| it.network.links[*from][*to] = Link { state, ..Link::default() });
        }
    };
    set(LinkState::Dropping);
    let start = Instant::now();
    for (host, path, stream) in streams {
        if timeout_at(start + NOTICE_TIME, stream.bytes()).await.is_err() {
            timeline::fail(format!("host {host} is cut off, but {path} goes on"));
        }
    }
    sleep_until(start + NOTICE_TIME).await;
    while start.elapsed() < SPLIT_TIME {
        for server in cut_off.clone() {
            if server.get("/readyz").await.is_ok() {
                timeline::fail(format!("host {} is cut off, but claims to be ready", server.id));
            }
        }
        sleep(PAUSE).await;
    }
    while has_intact_majority(split, hosts.len())
        && join_all(cluster.servers.iter().map(|it| it.get("/readyz")))
            .await
            .iter()
            .all(Result::is_err)
    {
        if start.elapsed() > ELECTION_TIME_MAX {
            timeline::fail("a majority is intact, but no node is ready");
        }
        sleep(PAUSE).await;
    }
    set(LinkState::Open);
}

async fn write(server: &Server, writes: &RefCell<Vec<(Instant, u64)>>) {
    let task = json!({"payload": 0, "ttl_ms": 1_000});
    loop {
        if let Ok(Ok(task)) = timeout(NOTICE_TIME, server.post("/v1/queues/q/tasks", &task)).await {
            writes.borrow_mut().extend(task["index"].as_u64().map(|it| (Instant::now(), it)));
        }
        sleep(2 * PAUSE).await;
    }
}

async fn read(server: &Server, writes: &RefCell<Vec<(Instant, u64)>>) {
    loop {
        let asked = Instant::now();
        let response = server.raw_get("/v1/queues?consistency=stale").send().await;
        // A node that installs a snapshot refuses reads.
        let Ok(response) = response.and_then(|it| it.error_for_status()) else {
            sleep(PAUSE).await;
            continue;
        };
        let [index, age] = ["ferry-index", "ferry-stale-ms"].map(|name| {
            let value = response.headers().get(name).and_then(|it| it.to_str().ok()?.parse().ok());
            value.unwrap_or_else(|| timeline::fail(format!("a stale read has no {name}")))
        });
        let missed = writes.borrow().iter().find(|it| it.1 > index).map(|it| asked - it.0);
        if let Some(missed) = missed.filter(|it| *it > Duration::from_millis(age)) {
            let host = server.id;
            timeline::fail(format!(
                "host {host} lacks a write of {missed:?} ago, but says {age} ms"
            ));
        }
        drop(response.bytes().await);
        sleep(PAUSE).await;
    }
}
