use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use serde_json::{Value, json};

use crate::{Error, History, LocalCluster, RunningWorkload, Server, Verdict, Workload};

/// Number of producers, and of workers.
const CLIENTS: usize = 10;
/// Short enough for leases to expire during a fault.
const LEASE_MS: u64 = 1_000;
/// Enqueues that must succeed during each fault, and between two faults.
const ENQUEUES_PER_PHASE: usize = 150;
/// Longer than any run, because the finished tasks are compared with the history at the end.
const RETENTION_MS: u64 = 3_600_000;

/// The cluster that a run checks.
pub enum Subject<'a> {
    /// A cluster in which the run causes faults.
    Local(&'a mut LocalCluster),
    /// The nodes of a cluster that must not be harmed.
    Existing(Vec<Server>),
}

/// Puts load on a temporary queue until `is_over` returns true, and checks the history. `is_over`
/// is called between faults.
///
/// # Errors
/// The cluster cannot be used, or it stopped making progress.
pub async fn run(
    mut subject: Subject<'_>,
    mut is_over: impl FnMut(&History) -> bool,
) -> Result<(Verdict, Arc<History>), Error> {
    let (servers, faults) = match &subject {
        Subject::Local(cluster) => {
            cluster.wait_for_leader().await?;
            (cluster.servers(), cluster.faults())
        }
        Subject::Existing(servers) => (servers.clone(), &[][..]),
    };
    let (server, queue) =
        (servers[0].clone(), format!("prove-{:x}", RandomState::new().hash_one(0)));
    let path = format!("/v1/queues/{queue}");
    server.put(&path, &json!({"result_retention_ms": RETENTION_MS})).await?;
    let workload = Workload {
        queue: queue.clone(),
        servers,
        producers: CLIENTS,
        workers: CLIENTS,
        lease_ms: LEASE_MS,
        has_late_acks: true,
    };
    let mut load = workload.start();
    load.wait_for_enqueues(ENQUEUES_PER_PHASE).await?;
    while !is_over(load.history()) {
        if let Subject::Local(cluster) = &mut subject {
            next_fault(cluster, &load).await?;
        }
        load.wait_for_enqueues(ENQUEUES_PER_PHASE).await?;
    }
    load.drain(&server).await?;
    let tasks = all_tasks(&server, &queue).await?;
    let digests = match &subject {
        Subject::Local(cluster) => Some(cluster.digests().await?),
        Subject::Existing(_) => server.delete(&format!("{path}?force=true")).await.map(|_| None)?,
    };
    let history = load.history().clone();
    Ok((Verdict::new(&history, &tasks, digests.as_deref(), faults), history))
}

/// Causes a fault of the leader, and repairs it after the cluster has accepted tasks again.
async fn next_fault(cluster: &mut LocalCluster, load: &RunningWorkload) -> Result<(), Error> {
    let (history, kinds) = (load.history(), cluster.faults());
    let kind = kinds[history.faults().len() % kinds.len()];
    let leader = cluster.wait_for_leader().await?;
    history.fault_begins(kind, leader);
    cluster.cause(kind, leader).map_err(Error::cannot("cause a fault"))?;
    load.wait_for_enqueues(ENQUEUES_PER_PHASE).await?;
    cluster.repair(kind, leader).map_err(Error::cannot("repair a fault"))?;
    cluster.wait_for_leader().await?;
    history.fault_ends(leader);
    Ok(())
}

async fn all_tasks(server: &Server, queue: &str) -> Result<Vec<Value>, Error> {
    let (mut tasks, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let page = server.get(&format!("/v1/tasks?queue={queue}&limit=1000{token}")).await?;
        tasks.extend(page["tasks"].as_array().into_iter().flatten().cloned());
        next = page["next_page_token"].as_str().map(|token| format!("&page_token={token}"));
    }
    Ok(tasks)
}
