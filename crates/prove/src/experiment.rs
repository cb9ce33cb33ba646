use std::time::Duration;

use serde_json::{Value, json};

use crate::check::{self, millis};
use crate::{Error, Property, RunningWorkload, Server, Workload, wait_for};

/// Longer than any run, because the finished tasks are compared with the history at the end.
pub(crate) const RETENTION_MS: u64 = 3_600_000;
const FIRING_INTERVAL_MS: usize = 5_000;
/// Time in which a cluster without faults must become ready.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Limits of the queue of an experiment.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub tasks: usize,
    pub leases: usize,
}

/// A workload on a new queue. Its owner causes faults until it calls [`finish`](Self::finish).
pub struct Experiment {
    pub load: RunningWorkload,
    servers: Vec<Server>,
    queue: String,
    limits: Limits,
    /// Only set if the experiment owns the cluster.
    first_firing_ms: Option<u64>,
}

impl Experiment {
    /// Creates the queue and starts the workload. If the experiment owns the cluster, it also checks
    /// a schedule and the states of the nodes.
    ///
    /// # Errors
    /// The cluster cannot be used.
    pub async fn start(load: Workload, limits: Limits, owns_cluster: bool) -> Result<Self, Error> {
        let (servers, queue) = (load.servers.clone(), load.queue.clone());
        let mut first_firing_ms = None;
        if owns_cluster {
            wait_for_leader(&servers).await?;
            servers[0].put("/v1/queues/firings", &json!({})).await?;
            let schedule = json!({
                "every_ms": FIRING_INTERVAL_MS,
                "catch_up": "all",
                "queue": "firings",
                "task": {"payload": 0},
            });
            let schedule = servers[0].put("/v1/schedules/firings", &schedule).await?;
            let missing = || Error("the new schedule has no next firing".into());
            first_firing_ms = Some(millis(&schedule["next_at"]).ok_or_else(missing)?);
        }
        let settings = json!({
            "result_retention_ms": RETENTION_MS,
            "max_tasks": limits.tasks,
            "max_concurrency": limits.leases,
            "max_lost_leases": 0,
        });
        servers[0].put(&format!("/v1/queues/{queue}"), &settings).await?;
        Ok(Self { load: load.start(), servers, queue, limits, first_firing_ms })
    }

    /// Empties the queue and checks the history.
    ///
    /// # Errors
    /// The cluster makes no progress.
    pub async fn finish(&mut self) -> Result<Vec<Property>, Error> {
        let (server, queue) = (&self.servers[0], &self.queue);
        self.load.drain(server).await?;
        let calls = self.load.history().calls();
        let mut properties = check::properties(&calls, &all_tasks(server, queue).await?);
        let mut add = |name, violations| properties.push(Property { name, violations });
        add("No limit of the queue is exceeded", check::limits_hold(&calls, self.limits));
        if let Some(first_ms) = self.first_firing_ms {
            add("A schedule fires once per interval", check_schedule(server, first_ms).await?);
            let digests = digests(&self.servers).await?;
            add("All nodes end with the same state", check::states_are_equal(&digests));
        } else {
            server.delete(&format!("/v1/queues/{queue}?force=true")).await?;
        }
        Ok(properties)
    }
}

/// Returns the id of the leader if all nodes are ready and agree on it.
pub async fn common_leader(servers: &[Server]) -> Option<u64> {
    for server in servers {
        server.get("/readyz").await.ok()?;
    }
    let mut leaders = Vec::new();
    for server in servers {
        leaders.push(server.get("/v1/cluster").await.ok()?["leader"].as_u64()?);
    }
    leaders.iter().all(|leader| *leader == leaders[0]).then_some(leaders[0])
}

pub(crate) async fn wait_for_leader(servers: &[Server]) -> Result<u64, Error> {
    let leader = async || common_leader(servers).await;
    wait_for("all nodes to follow one leader", READY_TIMEOUT, leader).await
}

/// Waits until all nodes have applied the same entries. Returns the digests of their states.
async fn digests(servers: &[Server]) -> Result<Vec<String>, Error> {
    wait_for("all nodes to reach the same log index", READY_TIMEOUT, async || {
        let mut digests = Vec::new();
        for server in servers {
            digests.push(server.get("/v1/cluster/digest").await.ok()?);
        }
        let have_one_index = digests.iter().all(|it| it["index"] == digests[0]["index"]);
        have_one_index.then(|| digests.iter().map(|it| it["digest"].to_string()).collect())
    })
    .await
}

/// Waits for one more firing, deletes the schedule and checks its tasks.
async fn check_schedule(server: &Server, first_ms: u64) -> Result<Vec<String>, Error> {
    let next_ms = async || millis(&server.get("/v1/schedules/firings").await.ok()?["next_at"]);
    let before = next_ms().await;
    let later = async || next_ms().await.filter(|next| Some(*next) > before);
    let end_ms = wait_for("the schedule to fire", READY_TIMEOUT, later).await?;
    server.delete("/v1/schedules/firings").await?;
    let tasks = all_tasks(server, "firings").await?;
    Ok(check::schedule_fires_once(&tasks, FIRING_INTERVAL_MS, first_ms..end_ms))
}

pub(crate) async fn all_tasks(server: &Server, queue: &str) -> Result<Vec<Value>, Error> {
    let (mut tasks, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let page = server.get(&format!("/v1/tasks?queue={queue}&limit=1000{token}")).await?;
        tasks.extend(page["tasks"].as_array().into_iter().flatten().cloned());
        next = page["next_page_token"].as_str().map(|token| format!("&page_token={token}"));
    }
    Ok(tasks)
}
