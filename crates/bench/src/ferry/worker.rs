use std::time::Duration;

use bytes::Bytes;
use ferry_api::{WorkerSettings, routes};
use hyper::Method;

use super::connection::{Connection, LineStream};
use super::leases::{LeasedTask, Leases, Settlements};
use crate::{RequestError, Worker};

/// Session duration of a registered worker. The worker's open stream keeps the session alive.
const SESSION: Duration = Duration::from_secs(60);

/// A worker that sends dequeues, or a registered worker if its queue assigns tasks.
pub struct FerryWorker {
    connection: Connection,
    source: TaskStream,
    max: usize,
    settlements: Settlements,
}

enum TaskStream {
    /// Sends dequeues to this path. Each dequeue also settles the tasks of the previous one.
    Dequeue { path: String },
    /// Receives assignments of a registered worker. Settlements need separate requests.
    Assignments { worker_path: String, lines: LineStream },
}

impl FerryWorker {
    pub(super) fn new(connection: Connection, queue: &str, max: usize) -> Self {
        let source = TaskStream::Dequeue { path: routes::DEQUEUE_FROM_QUEUE.path_with(queue) };
        Self { connection, source, max, settlements: Settlements::default() }
    }

    /// Registers a worker with `slots` slots and receives its assignments on the second connection.
    pub(super) async fn register(
        name: &str,
        [mut connection, stream]: [Connection; 2],
        queue: &str,
        slots: usize,
    ) -> Result<Self, RequestError> {
        let settings = WorkerSettings {
            queues: vec![queue.parse().map_err(RequestError::new)?],
            slots: u32::try_from(slots).expect("a batch has fewer than 2^32 tasks"),
            session_ms: u64::try_from(SESSION.as_millis())
                .expect("a minute in milliseconds fits in a u64"),
            ..WorkerSettings::default()
        };
        let body = serde_json::to_vec(&settings).expect("worker settings can be written as JSON");
        let worker_path = routes::PUT_WORKER.path_with(name);
        connection.send(Method::PUT, &worker_path, None, body.into()).await?;
        let lines = stream.stream(&routes::ASSIGNMENTS.path_with(name)).await?;
        let source = TaskStream::Assignments { worker_path, lines };
        Ok(Self { connection, source, max: slots, settlements: Settlements::default() })
    }

    async fn settle(&mut self) -> Result<(), RequestError> {
        if self.settlements.is_empty() {
            return Ok(());
        }
        let body = self.settlements.body("");
        let response = self.connection.send(Method::POST, routes::SETTLE.path, None, body).await?;
        self.settlements.clear();
        Leases::parse(&response.body).map(drop)
    }
}

impl Worker for FerryWorker {
    async fn dequeue(
        &mut self,
        wait: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize, RequestError> {
        if let TaskStream::Dequeue { path } = &self.source {
            let fields = format!("\"max\":{},\"wait_ms\":{},", self.max, wait.as_millis());
            let body = self.settlements.body(&fields);
            let response = self.connection.send(Method::POST, path, None, body).await?;
            self.settlements.clear();
            let leases = Leases::parse(&response.body)?;
            for task in &leases.tasks {
                handle(task.payload());
                self.settlements.add_ack(task.lease.id);
            }
            return Ok(leases.tasks.len());
        }
        self.settle().await?;
        let TaskStream::Assignments { lines, .. } = &mut self.source else { return Ok(0) };
        let Ok(first) = tokio::time::timeout(wait, lines.next()).await else { return Ok(0) };
        let (mut line, mut tasks) = (Some(first?), 0);
        while let Some(text) = line {
            match serde_json::from_slice::<LeasedTask<'_>>(&text) {
                Ok(task) => {
                    handle(task.payload());
                    self.settlements.add_ack(task.lease.id);
                    tasks += 1;
                }
                // A newer node may send other kinds of items.
                Err(error) if error.is_data() => {}
                Err(error) => {
                    return Err(RequestError::new(format!("invalid assignment: {error}")));
                }
            }
            line = if tasks < self.max { lines.try_next() } else { None };
        }
        Ok(tasks)
    }

    async fn close(mut self) -> Result<(), RequestError> {
        self.settle().await?;
        if let TaskStream::Assignments { worker_path, .. } = &self.source {
            self.connection.send(Method::DELETE, worker_path, None, Bytes::new()).await?;
        }
        Ok(())
    }
}
