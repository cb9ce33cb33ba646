//! Valid requests whose work does not fit into one log entry.

use serde_json::{Value, json};

use crate::{Error, Server};

const QUEUE: &str = "expensive";
const TASKS: usize = 250;
const LOCKS: usize = 100;

/// Enqueues tasks of many types that share all their locks, and then leases and cancels them. Their
/// time to live removes those that are left if a node fails.
///
/// # Errors
/// The cluster rejects a request. It may fail to answer one.
pub async fn send_expensive_requests(server: &Server, round: usize) -> Result<(), Error> {
    let send = async |name: &str, path: String, body: Value| {
        let key = format!("{QUEUE}-{round}-{name}");
        match server.send(&path, Some(&key), Some(&body)).await {
            Ok(answer) if (400..=500).contains(&answer.status) && answer.status != 429 => {
                Err(Error(format!("the expensive request {key} was rejected: {}", answer.body)))
            }
            answer => Ok(answer.is_ok_and(|answer| answer.status < 300)),
        }
    };
    let locks: Vec<String> = (0..LOCKS).map(|lock| lock.to_string()).collect();
    let task = |n| json!({"payload": 0, "type": format!("t{n}"), "locks": locks, "ttl_ms": 4_000});
    let tasks = json!({"tasks": (0..TASKS).map(task).collect::<Value>()});
    if !send("enqueue", format!("/v1/queues/{QUEUE}/tasks"), tasks).await? {
        return Ok(());
    }
    let cancel = json!({"action": "cancel", "filter": {"queue": QUEUE}});
    let dequeue =
        |name| send(name, format!("/v1/queues/{QUEUE}/dequeue"), json!({"lease_ms": 500}));
    // The later requests share an entry with the cancellation, which defers them.
    let cancel = send("cancel", "/v1/tasks/change".into(), cancel);
    tokio::try_join!(dequeue("first"), cancel, dequeue("second"), dequeue("third")).map(drop)
}
