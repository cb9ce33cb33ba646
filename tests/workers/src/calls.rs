//! The calls of `test_requests.py`.

use std::time::Duration;

use ferry_client::api::{DequeueRequest, NewTask};
use ferry_client::types::QueueName;
use ferry_client::{Client, Error};

pub(crate) async fn make(client: &Client, queue: &QueueName, call: &str) {
    let task: NewTask = serde_json::from_str(r#"{"type":"echo","payload":1}"#).expect("a task");
    let enqueue = || async { client.enqueue(queue, task.clone()).await.map(|task| task.id) };
    let outcome = match call {
        "enqueue" => enqueue().await,
        "together" => tokio::try_join!(enqueue(), enqueue(), enqueue()).map(|ids| ids.0),
        "wait" => {
            let queues = vec![queue.clone()];
            let request = DequeueRequest { queues, wait_ms: 20_000, ..DequeueRequest::default() };
            loop {
                match client.dequeue(&request).await {
                    Ok(response) if response.tasks.is_empty() => {}
                    ended => break ended.map(|response| response.tasks[0].id),
                }
            }
        }
        id => loop {
            match client
                .task_result(id.parse().expect("the id of a task"), Duration::from_secs(20))
                .await
            {
                Ok(task) if !task.state.is_finished() => {}
                ended => break ended.map(|task| task.id),
            }
        },
    };
    match outcome {
        Ok(id) => println!("done: {id}"),
        Err(Error::NotWritten { cause } | Error::Unanswered { cause }) => {
            println!("not written: {cause}")
        }
        Err(Error::Unknown { cause, .. }) => println!("unknown: {cause}"),
        Err(error @ (Error::Refused(_) | Error::Invalid(_))) => println!("rejected: {error}"),
    }
}
