//! The tasks that differ between the versions of the program.

use std::time::Duration;

use ferry_client::Client;
use ferry_client::api::{AckRequest, NackRequest, raw_json};
use ferry_client::worker::{Outcome, RunningTask};
use serde_json::{Map, Value};

pub(crate) async fn handle(client: &Client, task: &RunningTask) -> Outcome {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let wait = Duration::from_secs(number("DEPLOY_WAIT").unwrap_or(3600));
    let is_new = number("VERSION") == Some(2);
    let name = task.task_type.as_deref().unwrap_or_default();
    if name != "notify" && !(is_new && name == "added") {
        return task.decline(format!("this worker has no task named {name}"), wait);
    }
    let mut input: Map<String, Value> = task.input(client).await.expect("the input is an object");
    if input.contains_key("urgent") && !is_new {
        return task.decline("the input has the unknown field urgent", wait);
    }
    if input["user"].as_i64() < Some(0) {
        return Outcome::Failed(NackRequest {
            error: Some("no such user".into()),
            ..Default::default()
        });
    }
    for _ in 0..input["rows"].as_u64().unwrap_or(0) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    input.entry("urgent").or_insert(false.into());
    Outcome::Done(AckRequest { result: raw_json(&input).ok(), ..Default::default() })
}
