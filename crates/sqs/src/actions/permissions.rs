//! Edits the attribute `Policy`, which has no effect. API keys decide what a caller may do.

use ferry_api::QueueDocument;
use serde_json::{Map, Value, json};

use super::Context;
use crate::error::{self, Error, Result};
use crate::queue_attributes::{self, Attributes, Change};
use crate::text;
use crate::wire::Params;

const ACTIONS_MAX: usize = 7;
/// Actions that only the owner of a queue may use.
const OWNER_ONLY: [&str; 6] = [
    "AddPermission",
    "CreateQueue",
    "DeleteQueue",
    "ListQueues",
    "RemovePermission",
    "SetQueueAttributes",
];

pub(super) async fn add(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let queue = context.managed(&mut params).await?;
    let label = params.required("Label")?;
    let (accounts, actions) = (params.texts("AWSAccountIds")?, params.texts("Actions")?);
    if actions.is_empty() {
        return Err(Error::missing("Actions"));
    }
    if accounts.is_empty() {
        return Err(Error::invalid("PrincipalId", "[]", "Unable to verify."));
    }
    if actions.len() > ACTIONS_MAX {
        let message =
            format!("{} Actions were found, maximum allowed is {ACTIONS_MAX}.", actions.len());
        return Err(error::OVER_LIMIT.with(message));
    }
    let is_allowed =
        |action: &str| action == "*" || (super::exists(action) && !OWNER_ONLY.contains(&action));
    if let Some(action) = actions.iter().find(|action| !is_allowed(action)) {
        let reason = "Only the queue owner is allowed to invoke this action.";
        return Err(Error::invalid("ActionName", format!("SQS:{action}"), reason));
    }
    if !text::is_name(&label) {
        return Err(Error::invalid(
            "Label",
            label,
            "Must have 1 to 80 letters, digits, hyphens or underscores.",
        ));
    }
    let edit = |queue: &QueueDocument| {
        let (policy, mut statements) = read(queue, context);
        if statements.iter().any(|statement| statement["Sid"] == label) {
            return Err(Error::invalid("Label", &label, "Already exists."));
        }
        statements.push(json!({
        "Sid": label,
        "Effect": "Allow",
        "Principal": { "AWS": one_or_many(accounts.iter().map(|id| format!("arn:aws:iam::{id}:root"))) },
        "Action": one_or_many(actions.iter().map(|action| format!("SQS:{action}"))),
        "Resource": queue_attributes::arn(context.region, &queue.queue),
    }));
        write(queue, policy, statements)
    };
    context.update(queue, edit).await
}

pub(super) async fn remove(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let queue = context.managed(&mut params).await?;
    let label = params.required("Label")?;
    let edit = |queue: &QueueDocument| {
        let (policy, mut statements) = read(queue, context);
        let position = statements.iter().position(|statement| statement["Sid"] == label);
        statements
            .remove(position.ok_or_else(|| Error::invalid("Label", &label, "can't find label."))?);
        write(queue, policy, statements)
    };
    context.update(queue, edit).await
}

fn one_or_many(items: impl Iterator<Item = String>) -> Value {
    <[String; 1]>::try_from(items.collect::<Vec<_>>()).map_or_else(Value::from, |[one]| one.into())
}

/// Returns the policy of a queue without its statements, and those.
fn read(queue: &QueueDocument, context: &Context<'_>) -> (Map<String, Value>, Vec<Value>) {
    let stored = queue_attributes::get(&queue.settings, "Policy");
    let mut policy: Map<_, _> =
        stored.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_else(|| {
            let id =
                format!("{}/SQSDefaultPolicy", queue_attributes::arn(context.region, &queue.queue));
            Map::from_iter([("Version".into(), "2008-10-17".into()), ("Id".into(), id.into())])
        });
    let statements = match policy.remove("Statement") {
        Some(Value::Array(statements)) => statements,
        one => one.into_iter().collect(),
    };
    (policy, statements)
}

/// Returns the change that stores a policy, or removes it if it has no statements.
fn write(
    queue: &QueueDocument,
    mut policy: Map<String, Value>,
    statements: Vec<Value>,
) -> Result<Change> {
    let is_empty = statements.is_empty();
    policy.insert("Statement".into(), statements.into());
    let text = if is_empty { String::new() } else { Value::from(policy).to_string() };
    let attributes = Attributes::from([("Policy".into(), text)]);
    Change::new(&queue.queue, &attributes, &queue.settings)
}
