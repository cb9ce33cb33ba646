//! Moves messages out of a dead-letter queue. A move task has ended when its request is answered.

use base64::prelude::{BASE64_STANDARD, Engine};
use ferry_api::{Moved, QueueDocument};
use serde_json::{Value, json};

use super::Context;
use crate::error::{self, Error, Result};
use crate::queue_attributes::{self, is_fifo};
use crate::wire::Params;
use crate::{native, text};

/// The annotation with the results of the latest move tasks, newest first.
const RESULTS: &str = "MessageMoveTasks";
const RESULTS_MAX: usize = 10;

pub(super) async fn start(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let source = find("SourceArn", &params.required("SourceArn")?, context).await?;
    let name = Some(source.queue.clone());
    if context.node.queues(|queue| queue.settings.dead_letter_queue == name).await?.is_empty() {
        return Err(
            error::INVALID_VALUE.with("Source queue must be configured as a Dead Letter Queue.")
        );
    }
    let target = match params.text("DestinationArn")?.filter(|arn| !arn.is_empty()) {
        Some(arn) => Some(find("DestinationArn", &arn, context).await?.queue),
        None => None,
    };
    if target.as_ref().is_some_and(|target| is_fifo(target) != is_fifo(&source.queue)) {
        return Err(error::INVALID_VALUE
            .with("The source and destination queues must be of the same type."));
    }
    let rate =
        params.integer("MaxNumberOfMessagesPerSecond", 1..=500, "Must be between 1 and 500.")?;
    let started = jiff::Timestamp::now().as_millisecond();
    let request = native::long_request(format!("/v1/queues/{}/move", source.queue));
    let Moved { moved, stopped, .. } =
        native::parse(&context.node.send(request, &json!({ "to": target })).await?)?;
    let failure = match stopped {
        Some(_) => Some("QueueFull"),
        None => (target.is_none() && moved == 0 && source.counts.ready > 0)
            .then_some("CouldNotDetermineMessageSource"),
    };
    let arn = |queue| queue_attributes::arn(context.region, queue);
    let mut results = results(&source);
    results.truncate(RESULTS_MAX - 1);
    let result = json!({
        "Status": if failure.is_some() { "FAILED" } else { "COMPLETED" },
        "FailureReason": failure,
        "SourceArn": arn(&source.queue),
        "DestinationArn": target.as_ref().map(arn),
        "MaxNumberOfMessagesPerSecond": rate,
        "ApproximateNumberOfMessagesMoved": moved,
        "ApproximateNumberOfMessagesToMove": source.counts.ready.max(moved),
        "StartedTimestamp": started,
    });
    results.insert(0, result);
    let stored = (queue_attributes::annotation(RESULTS), Value::from(results).to_string().into());
    context.annotate(&source.queue, [stored]).await?;
    let handle =
        format!(r#"{{"taskId":"{}","sourceArn":"{}"}}"#, text::random_uuid(), arn(&source.queue));
    Ok(json!({ "TaskHandle": BASE64_STANDARD.encode(handle) }))
}

pub(super) async fn list(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let source = find("SourceArn", &params.required("SourceArn")?, context).await?;
    let max = params.integer("MaxResults", 1..=RESULTS_MAX as u64, "Must be between 1 and 10.")?;
    let mut results = results(&source);
    results.truncate(max.unwrap_or(1) as usize);
    Ok(json!({ "Results": results }))
}

pub(super) async fn cancel(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let handle =
        BASE64_STANDARD.decode(params.required("TaskHandle")?).ok().filter(|it| it.len() < 1_024);
    let handle: Option<Value> = handle.and_then(|json| serde_json::from_slice(&json).ok());
    let source = handle.as_ref().and_then(|handle| handle["sourceArn"].as_str());
    let invalid = || error::INVALID_VALUE.with("Value for parameter TaskHandle is invalid.");
    find("SourceArn", source.ok_or_else(invalid)?, context).await?;
    Err(error::NO_RESOURCE.with("Task does not exist."))
}

async fn find(parameter: &str, arn: &str, context: &Context<'_>) -> Result<QueueDocument> {
    let invalid = || Error::invalid(parameter, arn, "You must use an ARN of a queue.");
    let queue = queue_attributes::queue_of_arn(arn).ok_or_else(invalid)?;
    context.node.queue(&queue).await.map_err(|error| match error.kind {
        error::NO_QUEUE => error::NO_RESOURCE.with(format!(
            "The resource that you specified for the {parameter} parameter doesn't exist."
        )),
        _ => error,
    })
}

/// Returns the stored results. Operators can change the annotation, and its names become elements
/// of XML, so only those of letters are kept.
fn results(queue: &QueueDocument) -> Vec<Value> {
    let stored = queue_attributes::get(&queue.settings, RESULTS).unwrap_or_default();
    let results: Vec<serde_json::Map<_, _>> = serde_json::from_str(stored).unwrap_or_default();
    let is_plain = |(name, value): &(String, Value)| {
        text::is_name(name)
            && name.starts_with(char::is_alphabetic)
            && (value.is_string() || value.is_number())
    };
    results.into_iter().map(|result| result.into_iter().filter(is_plain).collect()).collect()
}
