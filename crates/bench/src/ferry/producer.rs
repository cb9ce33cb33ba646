use std::sync::Arc;
use std::time::Instant;

use bytes::{BufMut, Bytes, BytesMut};
use ferry_api::routes;
use hyper::Method;

use super::connection::Connection;
use super::workload::Workload;
use crate::{Producer, RequestError, TaskSource};

/// Enqueues tasks over HTTP. Response bodies are not parsed.
pub struct FerryProducer {
    connection: Connection,
    path: String,
    workload: Arc<Workload>,
}

impl FerryProducer {
    pub(super) fn new(connection: Connection, queue: &str, workload: Arc<Workload>) -> Self {
        Self { connection, path: routes::ENQUEUE.path_with(queue), workload }
    }

    async fn post(&mut self, key: Option<&str>, body: Bytes) -> Result<(), RequestError> {
        self.connection.send(Method::POST, &self.path, key, body).await.map(drop)
    }
}

impl Producer for FerryProducer {
    async fn enqueue(&mut self, payload: &Bytes) -> Result<(), RequestError> {
        self.post(None, task(payload, &self.workload, None)).await
    }

    async fn enqueue_with_key(&mut self, key: &str, payload: &Bytes) -> Result<(), RequestError> {
        self.post(Some(key), task(payload, &self.workload, Some(key))).await
    }

    async fn enqueue_all(&mut self, source: &TaskSource) -> Result<(), RequestError> {
        loop {
            let tasks = source.take(source.batch());
            if tasks == 0 {
                return Ok(());
            }
            let started = Instant::now();
            let body = batch(tasks, || source.payload(), &self.workload);
            self.post(None, body).await?;
            source.confirmed(started, tasks);
        }
    }
}

/// Space to reserve for a task's JSON in addition to its payload.
const TASK_BYTES: usize = 16;

fn task(payload: &Bytes, workload: &Workload, key: Option<&str>) -> Bytes {
    let mut body = BytesMut::with_capacity(TASK_BYTES + payload.len());
    put_task(&mut body, payload, workload, key);
    body.freeze()
}

fn put_task(body: &mut BytesMut, payload: &Bytes, workload: &Workload, key: Option<&str>) {
    body.put_slice(b"{\"payload\":\"");
    body.put_slice(payload);
    body.put_u8(b'"');
    workload.put_fields(body, key);
    body.put_u8(b'}');
}

fn batch(tasks: usize, payload: impl Fn() -> Bytes, workload: &Workload) -> Bytes {
    let first = payload();
    let mut body = BytesMut::with_capacity(TASK_BYTES + tasks * (first.len() + TASK_BYTES));
    body.put_slice(b"{\"tasks\":[");
    put_task(&mut body, &first, workload, None);
    for _ in 1..tasks {
        body.put_u8(b',');
        put_task(&mut body, &payload(), workload, None);
    }
    body.put_slice(b"]}");
    body.freeze()
}

#[cfg(test)]
mod tests {
    use ferry_api::EnqueueRequest;

    use super::*;

    #[test]
    fn batches_are_valid_requests() {
        let body = batch(3, || Bytes::from_static(b"abc"), &Workload::default());
        let request = serde_json::from_slice(&body).expect("the request is valid");
        let EnqueueRequest::Many(batch) = request else { panic!("{request:?} is not a batch") };
        assert_eq!(batch.tasks.len(), 3);
        let payload = batch.tasks[2].payload.as_ref().map(|payload| payload.get());
        assert_eq!(payload, Some("\"abc\""));
    }

    #[test]
    fn single_tasks_are_valid_requests() {
        let body = task(&Bytes::from_static(b"abc"), &Workload::default(), None);
        let request = serde_json::from_slice(&body).expect("the request is valid");
        assert!(matches!(request, EnqueueRequest::One(_)), "{request:?}");
        assert!(body.len() <= TASK_BYTES + 3);
    }
}
