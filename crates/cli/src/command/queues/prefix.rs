//! Deletes the copy of an application that has a prefix.

use ferry_api::{LimitDocument, QueueDocument, ScheduleDocument};
use ferry_client::Client;
use ferry_types::QueueName;

use crate::document::Document;
use crate::failure::Failure;
use crate::output::{confirm, fetch_pages};

/// Adds the final dot, so that `pr-4` does not match `pr-42.mail`.
pub(super) fn with_dot(text: &str) -> Result<String, &'static str> {
    match text.strip_suffix('.').unwrap_or(text) {
        "" => Err("the prefix must not be empty"),
        prefix => Ok(format!("{prefix}.")),
    }
}

pub(super) async fn delete(client: &Client, prefix: &str, force: bool) -> Result<(), Failure> {
    let is_own = |queue: &QueueName| queue.as_str().starts_with(prefix);
    let own_queues = async || {
        let mut all = fetch_pages(|page| client.queues(page), "queues").await?;
        all.retain(|it: &Document<QueueDocument>| is_own(&it.queue));
        Ok::<_, Failure>(all)
    };
    let queues = own_queues().await?;
    let in_use = queues.iter().filter(|it| it.counts.unfinished() + it.counts.dead > 0);
    let in_use: Vec<_> = in_use.map(|it| it.queue.as_str()).collect();
    if !force && !in_use.is_empty() {
        return Err(Failure::new(format!(
            "nothing was deleted, because there are unfinished or dead tasks in {}; \
             to delete them too, use --force",
            in_use.join(", ")
        )));
    }
    let schedules: Vec<Document<ScheduleDocument>> =
        fetch_pages(|page| client.schedules(page), "schedules").await?;
    let limits: Vec<Document<LimitDocument>> =
        fetch_pages(|page| client.limits(page), "limits").await?;
    // Schedules come first, because a run would create its queue again.
    for name in schedules.iter().filter(|it| is_own(&it.queue)).map(|it| &it.schedule) {
        confirm(client.delete_schedule(name), format!("deleted schedule {name}")).await?;
    }
    let queues = own_queues().await?;
    for document in &queues {
        super::delete(client, &document.queue, force).await?;
    }
    // Limits come last, so that they hold for as long as their tasks can run.
    let limits = limits.iter().filter(|it| it.scope.queue.as_ref().is_some_and(is_own));
    for name in limits.map(|it| &it.limit) {
        confirm(client.delete_limit(name), format!("deleted limit {name}")).await?;
    }
    if queues.is_empty() {
        eprintln!("no queue begins with {prefix:?}");
    }
    Ok(())
}
