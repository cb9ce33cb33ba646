use std::sync::Arc;

use crate::{Error, Experiment, History, Limits, LocalCluster, Server, Verdict, Workload};

/// Number of producers, and of workers.
const CLIENTS: usize = 10;
/// Short enough for leases to expire during a fault.
const LEASE_MS: u64 = 1_000;
const LIMITS: Limits = Limits { tasks: 5_000, leases: 100 };

/// The cluster that a run checks.
pub enum Subject<'a> {
    /// A cluster in which the run causes faults.
    Local(&'a mut LocalCluster),
    /// The nodes of a cluster that must not be harmed.
    Existing(Vec<Server>),
}

/// Puts load on a new queue until `is_over` returns true, and checks the history. `is_over`
/// is called between faults.
///
/// # Errors
/// The load cannot be started. Later errors are part of the verdict.
pub async fn run(
    mut subject: Subject<'_>,
    queue: &str,
    mut is_over: impl FnMut(&History) -> bool,
) -> Result<(Verdict, Arc<History>), Error> {
    let (servers, faults) = match &subject {
        Subject::Local(cluster) => (cluster.servers(), cluster.faults.clone()),
        Subject::Existing(servers) => (servers.clone(), Vec::new()),
    };
    let workload = Workload {
        queue: queue.to_owned(),
        servers,
        producers: CLIENTS,
        workers: CLIENTS,
        interval: Workload::SHORT_INTERVAL,
        lease_ms: LEASE_MS,
        is_varied: true,
    };
    let owns_cluster = matches!(subject, Subject::Local(_));
    let mut experiment = Experiment::start(workload, LIMITS, owns_cluster).await?;
    let history = Arc::clone(experiment.load.history());
    let checked = async {
        let load = &experiment.load;
        load.wait_for_progress().await?;
        while !is_over(&history) {
            if let Subject::Local(cluster) = &mut subject {
                cluster.next_fault(load).await?;
            }
            load.wait_for_progress().await?;
        }
        experiment.finish().await
    };
    Ok((Verdict::new(&history, checked.await, &faults), history))
}
