//! Tags are the annotations of a queue that do not hold attributes.

use ferry_types::QueueName;
use serde_json::{Value, json};

use super::Context;
use crate::error::{self, Error, Result};
use crate::queue_attributes::Attributes;
use crate::text;
use crate::wire::Params;

const TAGS_MAX: usize = 50;

fn is_tag(key: &str) -> bool {
    !key.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("aws:"))
}

/// Checks new tags for a queue that will have `count` tags.
pub(super) fn check(queue: &QueueName, tags: &Attributes, count: usize) -> Result<()> {
    let fits = |text: &str, max| text.chars().count() <= max && text.chars().all(text::is_allowed);
    let message = if count > TAGS_MAX {
        &format!("Too many tags added for queue {queue}.")
    } else if tags.keys().any(|key| key.is_empty() || !fits(key, 128)) {
        "Tag keys must have 1 to 128 characters."
    } else if tags.values().any(|value| !fits(value, 256)) {
        "Tag values can have at most 256 characters."
    } else if !tags.keys().all(|key| is_tag(key)) {
        "Tag keys cannot begin with the reserved prefix aws:."
    } else {
        return Ok(());
    };
    Err(error::INVALID_VALUE.with(message))
}

pub(super) async fn list(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let mut tags = context.node.queue(&context.queue(&mut params)?).await?.settings.annotations;
    tags.retain(|key, _| is_tag(key));
    Ok(json!({ "Tags": tags }))
}

pub(super) async fn add(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let queue = context.managed(&mut params).await?;
    let tags = params.text_map("Tags")?;
    if tags.is_empty() {
        return Err(Error::missing("Tags"));
    }
    let kept =
        queue.settings.annotations.keys().filter(|key| is_tag(key) && !tags.contains_key(*key));
    check(&queue.queue, &tags, kept.count() + tags.len())?;
    context.annotate(&queue.queue, tags.into_iter().map(|(key, value)| (key, value.into()))).await
}

pub(super) async fn remove(mut params: Params, context: &Context<'_>) -> Result<Value> {
    let queue = context.managed(&mut params).await?.queue;
    let keys = params.texts("TagKeys")?;
    if keys.is_empty() {
        return Err(
            error::INVALID_VALUE.with("Tag keys must be between 1 and 128 characters in length.")
        );
    }
    let removed: Vec<_> =
        keys.into_iter().filter(|key| is_tag(key)).map(|key| (key, Value::Null)).collect();
    context.annotate(&queue, removed).await
}
