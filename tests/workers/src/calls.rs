//! The calls of `test_requests.py`.

use ferry_client::api::{DequeueRequest, NewTask};
use ferry_client::types::QueueName;
use ferry_client::{Client, Error};

pub(crate) async fn make(client: &Client, queue: &QueueName, call: &str) {
    let enqueue = || async { client.enqueue(queue, NewTask::default()).await.map(|task| task.id) };
    let outcome = match call {
        "enqueue" => enqueue().await,
        "together" => tokio::try_join!(enqueue(), enqueue(), enqueue()).map(|ids| ids.0),
        _ => {
            let queues = vec![queue.clone()];
            let request = DequeueRequest { queues, wait_ms: 20_000, ..DequeueRequest::default() };
            loop {
                match client.dequeue(&request).await {
                    Ok(response) if response.tasks.is_empty() => {}
                    ended => break ended.map(|response| response.tasks[0].id),
                }
            }
        }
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
