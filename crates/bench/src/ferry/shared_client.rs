//! Ferry as an application uses it: all producers and workers share one [`Client`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ferry_api::{AckRequest, NewTask, raw_json};
use ferry_client::types::QueueName;
use ferry_client::worker::{Event, Outcome, RunningTask, Worker as LibraryWorker};
use ferry_client::{Client, ClientBuilder};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Ferry, Workload};
use crate::{NodeActivity, Producer, RequestError, Target, TaskSource, Worker};

/// Time for which a dequeue waits. Stopping the workers may take as long.
const DEQUEUE_WAIT: Duration = Duration::from_millis(500);

type Delivery = Result<RunningTask, RequestError>;
type WorkerHandle = JoinHandle<Result<(), ferry_client::Error>>;

/// A Ferry cluster as a target, used through the Rust client.
pub struct SharedClient {
    cluster: Arc<Ferry>,
    client: Client,
    pools: Mutex<BTreeMap<String, Weak<Mutex<Pool>>>>,
}

impl SharedClient {
    /// Creates a client that tries the leader first. `settings` must not contain servers.
    ///
    /// # Errors
    /// If the cluster has no leader, or the settings are not valid.
    pub async fn new(cluster: Arc<Ferry>, settings: ClientBuilder) -> Result<Self, RequestError> {
        let client = settings.servers(cluster.urls_from_leader().await?).build();
        Ok(Self { cluster, client: client.map_err(RequestError::new)?, pools: Mutex::default() })
    }
}

impl Target for SharedClient {
    type Producer = ClientProducer;
    type Worker = ClientWorker;

    fn name(&self) -> &str {
        self.cluster.name()
    }

    async fn create_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.create_queue(queue).await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.delete_queue(queue).await
    }

    async fn producer(&self, queue: &str) -> Result<ClientProducer, RequestError> {
        let queue = queue.parse().map_err(RequestError::new)?;
        Ok(ClientProducer {
            client: self.client.clone(),
            queue,
            workload: self.cluster.workload.clone(),
        })
    }

    async fn worker(&self, queue: &str, max: usize) -> Result<ClientWorker, RequestError> {
        let queues = vec![queue.parse().map_err(RequestError::new)?];
        let mut pools = self.pools.lock().await;
        let pool = pools.get(queue).and_then(Weak::upgrade).unwrap_or_else(|| {
            // The scenario decides how many tasks are in flight.
            let worker =
                LibraryWorker::new(self.client.clone(), queues).prefetch(0).wait(DEQUEUE_WAIT);
            Arc::new(Mutex::new(Pool { worker, slots: Vec::new(), running: None }))
        });
        pools.insert(queue.to_owned(), Arc::downgrade(&pool));
        let (slot, deliveries) = mpsc::unbounded_channel();
        pool.lock().await.slots.extend(vec![slot; max]);
        Ok(ClientWorker { pool, deliveries })
    }

    async fn processes(&self) -> Vec<u32> {
        self.cluster.processes().await
    }

    async fn leader_process(&self) -> Option<u32> {
        self.cluster.leader_process().await
    }

    async fn activities(&self) -> Result<Vec<NodeActivity>, RequestError> {
        self.cluster.activities().await
    }

    async fn kill_leader(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.kill_leader(queue).await
    }

    async fn freeze_leader(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.freeze_leader(queue).await
    }

    async fn restart_killed(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.restart_killed(queue).await
    }
}

/// Enqueues tasks with the shared client.
pub struct ClientProducer {
    client: Client,
    queue: QueueName,
    workload: Arc<Workload>,
}

impl Producer for ClientProducer {
    async fn enqueue(&mut self, payload: &Bytes) -> Result<(), RequestError> {
        let task = task(payload, &self.workload, None);
        self.client.enqueue_id(&self.queue, &task).await.map(drop).map_err(RequestError::new)
    }

    async fn enqueue_with_key(&mut self, key: &str, payload: &Bytes) -> Result<(), RequestError> {
        let task = task(payload, &self.workload, Some(key));
        let key = key.parse().map_err(RequestError::new)?;
        let enqueued = self.client.enqueue_id(&self.queue, &task).key(key).await;
        enqueued.map(drop).map_err(RequestError::new)
    }

    async fn enqueue_all(&mut self, source: &TaskSource) -> Result<(), RequestError> {
        while let count @ 1.. = source.take(source.batch()) {
            let started = Instant::now();
            let tasks = (0..count).map(|_| task(&source.payload(), &self.workload, None)).collect();
            self.client.enqueue_many(&self.queue, tasks).await.map_err(RequestError::new)?;
            source.confirmed(started, count);
        }
        Ok(())
    }
}

fn task(payload: &Bytes, workload: &Workload, key: Option<&str>) -> NewTask {
    let text = std::str::from_utf8(payload).expect("payloads are ASCII");
    let payload = Some(raw_json(text).expect("a string has a JSON form"));
    NewTask { payload, ..workload.task(key) }
}

/// The library's worker for a queue. It starts with the first dequeue, and has the slots of all
/// [`ClientWorker`]s that exist at this time. Its handler passes the tasks to them in turn.
struct Pool {
    worker: LibraryWorker,
    slots: Vec<mpsc::UnboundedSender<Delivery>>,
    /// The worker stops when the sender is dropped.
    running: Option<(oneshot::Sender<()>, WorkerHandle)>,
}

impl Pool {
    fn start(&mut self) {
        if self.running.is_some() {
            return;
        }
        let (slots, next) = (self.slots.clone(), AtomicUsize::new(0));
        let deliver = Arc::new(move |delivery| {
            // The receivers are dropped at the end of the measurement.
            let _ = slots[next.fetch_add(1, Ordering::Relaxed) % slots.len()].send(delivery);
        });
        let fail = deliver.clone();
        let worker = self.worker.clone().concurrency(self.slots.len()).listener(move |event| {
            if let Event::Retrying(error) = event {
                fail(Err(RequestError::new(error)));
            } else if let Event::Settled(item) = event
                && let Some(code) = item.code
            {
                fail(Err(RequestError::new(format!("an ack was rejected: {code}"))));
            }
        });
        let handler = move |task| {
            deliver(Ok(task));
            async { Outcome::Done(AckRequest::default()) }
        };
        let (stop, stopped) = oneshot::channel();
        let stopped = async { stopped.await.unwrap_or_default() };
        self.running = Some((stop, tokio::spawn(worker.run(handler, stopped))));
    }
}

/// Receives a share of the tasks that the library's worker handles.
pub struct ClientWorker {
    pool: Arc<Mutex<Pool>>,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
}

impl Worker for ClientWorker {
    async fn dequeue(
        &mut self,
        wait: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize, RequestError> {
        self.pool.lock().await.start();
        let next = timeout(wait + DEQUEUE_WAIT, self.deliveries.recv());
        let Ok(Some(task)) = next.await else { return Ok(0) };
        let task = task?;
        let payload = task.payload.as_ref().map_or("", |payload| payload.get());
        handle(payload.trim_matches('"').as_bytes());
        Ok(1)
    }

    async fn close(self) -> Result<(), RequestError> {
        let last = Arc::into_inner(self.pool).and_then(|pool| pool.into_inner().running);
        let Some((stop, worker)) = last else { return Ok(()) };
        drop(stop);
        worker.await.map_err(RequestError::new)?.map_err(RequestError::new)
    }
}
