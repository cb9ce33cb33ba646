//! Moves messages out of a dead-letter queue. They move at once. With a rate, they become visible
//! one after another, and the move task runs until the last one does.

use base64::prelude::{BASE64_STANDARD, Engine};
use ferry_api::{Code, Moved, QueueDocument, StateCounts};
use ferry_types::Permission;
use serde_json::{Value, json};

use super::Context;
use crate::error::{self, Error, Result};
use crate::queue_attributes::{self, Change, is_fifo};
use crate::wire::Params;
use crate::{native, text};

/// The annotation with the results of the latest move tasks, newest first.
const RESULTS: &str = "MessageMoveTasks";
const RESULTS_MAX: usize = 10;
const ARN_BYTES_MAX: usize = 160;
const MOVED: &str = "ApproximateNumberOfMessagesMoved";
const RATE: &str = "MaxNumberOfMessagesPerSecond";

pub(super) async fn start(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let source_arn = params.required("SourceArn")?;
    let source = find("SourceArn", &source_arn, Permission::Manage, context).await?;
    let name = Some(&source.queue);
    if !context.node.queues().await?.iter().any(|queue| queue.dead_letter_queue.as_ref() == name) {
        return Err(
            error::INVALID_VALUE.with("Source queue must be configured as a Dead Letter Queue.")
        );
    }
    let target_arn = params.text("DestinationArn")?.filter(|arn| !arn.is_empty());
    let target = match &target_arn {
        Some(arn) => Some(find("DestinationArn", arn, Permission::Produce, context).await?.queue),
        None => None,
    };
    if target.as_ref().is_some_and(|target| is_fifo(target) != is_fifo(&source.queue)) {
        return Err(error::INVALID_VALUE
            .with("The source and destination queues must be of the same type."));
    }
    let mut body = json!({ "to": target });
    if let Some(rate) = params.integer(RATE, 1..=500, "Must be between 1 and 500.")? {
        if !context.node.has_options() {
            return Err(error::UNSUPPORTED.with(
                "A move with a rate needs format level 3. Finish the upgrade of the cluster.",
            ));
        }
        // Two rates would add up.
        if results(&source).into_iter().any(|it| with_progress(it)["Status"] == "RUNNING") {
            return Err(error::INVALID_VALUE.with(
                "There is already a task running. Wait for its end, or move without a rate.",
            ));
        }
        body["per_second"] = rate.into();
    }
    let started = now();
    let request = native::long_request(format!("/v1/queues/{}/move", source.queue));
    let (moved, stopped) = match context.node.send(request, &body).await {
        Err(problem) if problem.code == Code::QueueFull => (0, Some(problem.code)),
        response => native::parse(&response?).map(|it: Moved| (it.moved, it.stopped))?,
    };
    let after = context.node.queue(&source.queue).await?;
    // Consumers may have taken messages meanwhile, and others may have arrived.
    let left = messages(&source.counts).saturating_sub(moved).min(messages(&after.counts));
    let failure = match stopped {
        Some(Code::Forbidden) => Some("AccessDenied"),
        Some(_) => Some("QueueFull"),
        None if left == 0 => None,
        None if left <= source.counts.leased + source.counts.scheduled
            || after.counts.ready == 0 =>
        {
            Some("MessagesNotVisible")
        }
        None => Some("CouldNotDetermineMessageSource"),
    };
    let handle = BASE64_STANDARD
        .encode(json!({ "taskId": text::random_uuid(), "sourceArn": source_arn }).to_string());
    let result = json!({
        "TaskHandle": body.get("per_second").map(|_| &handle),
        "Status": if failure.is_some() { "FAILED" } else { "COMPLETED" },
        "FailureReason": failure,
        "SourceArn": source_arn,
        "DestinationArn": target_arn,
        RATE: body["per_second"],
        MOVED: moved,
        "ApproximateNumberOfMessagesToMove": moved + left,
        "StartedTimestamp": started,
        "PacedTimestamp": body.get("per_second").map(|_| now()),
    });
    let record = |queue: &QueueDocument| {
        let all: Value =
            [result.clone()].into_iter().chain(results(queue)).take(RESULTS_MAX).collect();
        let mut change = Change::default();
        change.annotate(RESULTS, &all.to_string());
        Ok(change)
    };
    context.update(after, record).await?;
    Ok(json!({ "TaskHandle": handle }))
}

const fn messages(counts: &StateCounts) -> u64 {
    counts.ready + counts.leased + counts.retrying + counts.scheduled + counts.dead
}

fn now() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

/// Returns a stored result as of now. Only a running task shows its handle.
fn with_progress(mut result: Value) -> Value {
    let pace = result["PacedTimestamp"].take().as_u64().zip(result[RATE].as_u64());
    let visible =
        pace.map(|(start, rate)| 1 + now().saturating_sub(start).saturating_mul(rate) / 1_000);
    match visible.filter(|visible| Some(*visible) < result[MOVED].as_u64()) {
        Some(visible) => {
            result["Status"] = "RUNNING".into();
            result["FailureReason"] = Value::Null;
            result[MOVED] = visible.into();
        }
        None => result["TaskHandle"] = Value::Null,
    }
    result
}

pub(super) async fn list(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let source =
        find("SourceArn", &params.required("SourceArn")?, Permission::Read, context).await?;
    let max = params.integer("MaxResults", 1..=RESULTS_MAX as u64, "Must be between 1 and 10.")?;
    let latest = results(&source).into_iter().take(max.unwrap_or(1) as usize);
    Ok(json!({ "Results": latest.map(with_progress).collect::<Value>() }))
}

pub(super) async fn cancel(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let handle = params.required("TaskHandle")?;
    let json = BASE64_STANDARD.decode(&handle).ok().filter(|it| it.len() < 1_024);
    let json: Option<Value> = json.and_then(|json| serde_json::from_slice(&json).ok());
    let source = json.as_ref().and_then(|json| json["sourceArn"].as_str());
    let invalid = || error::INVALID_VALUE.with("Value for parameter TaskHandle is invalid.");
    let source =
        find("SourceArn", source.ok_or_else(invalid)?, Permission::Manage, context).await?;
    Err(match results(&source).into_iter().any(|it| with_progress(it)["TaskHandle"] == handle) {
        true => error::UNSUPPORTED
            .with("The task cannot be cancelled: its messages wait in their destination already."),
        false => error::NO_RESOURCE.with("Task does not exist."),
    })
}

async fn find(
    parameter: &str,
    arn: &str,
    needed: Permission,
    context: &Context<'_>,
) -> Result<QueueDocument> {
    let invalid = || Error::invalid(parameter, arn, "You must use an ARN of a queue.");
    let queue = queue_attributes::queue_of_arn(arn)
        .filter(|_| arn.len() <= ARN_BYTES_MAX)
        .ok_or_else(invalid)?;
    context.node.queue_for(needed, &queue).await.map_err(|error| match error.kind {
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
