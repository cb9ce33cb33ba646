mod client;
mod expensive;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;

use self::client::{Client, counts};
use crate::{Error, History, Operation, Server, wait_for};

pub use self::expensive::send_expensive_requests;

/// Time in which the workers must empty the queue after the producers have stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(90);

/// Time in which the cluster must accept the tasks that a run waits for.
const ENQUEUES_TIMEOUT: Duration = Duration::from_secs(30);

/// Enqueues that show that a cluster works.
const PROGRESS_ENQUEUES: usize = 150;

/// Producers and workers that use a cluster as a careful client would. Each call has an idempotency
/// key and is repeated, each time at the next node, until a node accepts or rejects it.
pub struct Workload {
    pub queue: String,
    pub servers: Vec<Server>,
    pub producers: usize,
    pub workers: usize,
    /// Time between two enqueues of a producer. The other pauses of clients are proportional to it.
    pub interval: Duration,
    pub lease_ms: u64,
    /// Adds reads, late acks, repeated requests, tasks with keys and delays, and producers without
    /// idempotency keys.
    pub is_varied: bool,
}

impl Workload {
    /// An interval that keeps a real cluster busy.
    pub const SHORT_INTERVAL: Duration = Duration::from_millis(20);

    /// Starts the producers and the workers.
    pub fn start(self) -> RunningWorkload {
        let (history, stop_producing, stop_working) = Default::default();
        let shared = Arc::new(Shared { workload: self, history, stop_producing, stop_working });
        let workload = &shared.workload;
        let client = |kind, number| Client::new(kind, number, Arc::clone(&shared));
        let mut producers: JoinSet<_> =
            (0..workload.producers).map(|number| client('p', number).produce()).collect();
        for number in (0..workload.servers.len()).filter(|_| workload.is_varied) {
            producers.spawn(client('r', number).read());
        }
        let workers = (0..workload.workers).map(|number| client('w', number).work()).collect();
        RunningWorkload { shared, producers, workers }
    }
}

/// State that the clients of a workload share with its owner.
struct Shared {
    workload: Workload,
    history: Arc<History>,
    stop_producing: AtomicBool,
    stop_working: AtomicBool,
}

pub struct RunningWorkload {
    shared: Arc<Shared>,
    producers: JoinSet<()>,
    workers: JoinSet<()>,
}

impl RunningWorkload {
    /// The calls and faults that were recorded so far.
    pub fn history(&self) -> &Arc<History> {
        &self.shared.history
    }

    /// Waits until the producers have enqueued this many more tasks.
    ///
    /// # Errors
    /// The cluster makes no progress.
    pub async fn wait_for_enqueues(&self, more: usize) -> Result<(), Error> {
        let goal = self.history().acknowledged_enqueues() + more;
        let is_reached = async || (self.history().acknowledged_enqueues() >= goal).then_some(());
        wait_for("the cluster to accept tasks", ENQUEUES_TIMEOUT, is_reached).await
    }

    pub(crate) async fn wait_for_progress(&self) -> Result<(), Error> {
        self.wait_for_enqueues(PROGRESS_ENQUEUES).await
    }

    /// Stops the producers, waits until `server` reports an empty queue, and stops the workers.
    ///
    /// # Errors
    /// The queue does not become empty.
    pub async fn drain(&mut self, server: &Server) -> Result<(), Error> {
        self.shared.stop_producing.store(true, Ordering::Relaxed);
        join(&mut self.producers).await;
        let is_drained = async || {
            let queue =
                server.get(&format!("/v1/queues/{}", self.shared.workload.queue)).await.ok()?;
            matches!(counts(&queue), Operation::Read { unfinished: 0, .. }).then_some(())
        };
        wait_for("the queue to become empty", DRAIN_TIMEOUT, is_drained).await?;
        self.shared.stop_working.store(true, Ordering::Relaxed);
        join(&mut self.workers).await;
        Ok(())
    }
}

async fn join(clients: &mut JoinSet<()>) {
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client of the workload does not panic");
    }
}
