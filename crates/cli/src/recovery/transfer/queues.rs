//! Gives the queues of an import their exported settings.

use std::collections::BTreeSet;

use ferry_api::{Code, QueueDocument, QueueSettings};
use ferry_client::{Client, Error};
use ferry_types::QueueName;
use serde_json::{Value, json};

use super::lines;
use super::plan::Plan;
use crate::failure::Failure;
use crate::output;

/// The treatment of an existing queue whose settings differ from those in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Settings {
    Keep,
    Apply,
}

/// A queue that gets the settings of the file.
pub(super) struct QueueChange<'a> {
    name: &'a QueueName,
    exported: &'a lines::Queue,
    is_new: bool,
}

/// Returns the queues to create or change, and names the differences of existing ones.
///
/// # Errors
/// A queue seems to have been deleted and created again, its defaults could do harm, and the user has
/// not chosen its settings.
pub(super) async fn plan_queues<'a>(
    client: &Client,
    plan: &'a Plan,
    into: Option<&'a QueueName>,
    choice: Option<Settings>,
) -> Result<Vec<QueueChange<'a>>, Failure> {
    let has_tasks = |queue: &lines::Queue| plan.used_queues.contains(&queue.queue);
    // With --into, the first queue that has tasks provides the settings.
    let queues = plan.queues.iter().filter(|queue| into.is_none() || has_tasks(queue));
    let (mut changes, mut is_unclear) = (Vec::new(), false);
    for exported in queues.take(into.map_or(usize::MAX, |_| 1)) {
        let name = into.unwrap_or(&exported.queue);
        let existing = match client.queue(name).await {
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                changes.push(QueueChange { name, exported, is_new: true });
                continue;
            }
            found => found?,
        };
        let differences = differences(&existing, exported);
        match choice {
            _ if differences.is_empty() => {}
            Some(Settings::Apply) if has_tasks(exported) => {
                eprintln!(
                    "queue {name} gets the settings of the file:\n  {}",
                    differences.join("\n  ")
                );
                changes.push(QueueChange { name, exported, is_new: false });
            }
            None if into.is_none() => {
                eprintln!("queue {name} differs from the file:\n  {}", differences.join("\n  "));
                is_unclear |= has_tasks(exported)
                    && existing.settings == QueueSettings::default()
                    && is_stricter(exported);
            }
            Some(Settings::Keep | Settings::Apply) | None => {}
        }
    }
    if is_unclear {
        return Err(Failure::new(
            "nothing was imported, because tasks would run with default settings; use those of the \
             file with --settings apply, or go on with --settings keep",
        ));
    }
    Ok(changes)
}

/// Returns true if the default settings would run tasks that the exported queue holds back, or remove
/// results that it keeps. Unlike other differences, that cannot be corrected after the import.
fn is_stricter(exported: &lines::Queue) -> bool {
    let Some(file) = settings_of(exported) else { return true };
    let default = QueueSettings::default();
    exported.paused
        || !exported.paused_keys.is_empty()
        || (1..default.max_attempts).contains(&file.max_attempts)
        || (1..default.max_lost_leases).contains(&file.max_lost_leases)
        || file.lease_ms > default.lease_ms
        || file.result_retention_ms > default.result_retention_ms
        || file.max_concurrency.or(file.time_limit_ms).or(file.ttl_ms).is_some()
        || file.rate.or(file.key_rate).is_some()
}

fn settings_of(exported: &lines::Queue) -> Option<QueueSettings> {
    ferry_api::read_response(exported.settings.get().as_bytes()).ok()
}

/// Describes each setting that differs. A pause counts only if the file has it.
fn differences(existing: &QueueDocument, exported: &lines::Queue) -> Vec<String> {
    let (mut here, mut there) =
        (json!(existing.settings), json!(settings_of(exported).unwrap_or_default()));
    if exported.paused {
        (here["paused"], there["paused"]) = (existing.paused.into(), true.into());
    }
    if exported.paused_keys.iter().any(|key| !existing.paused_keys.contains(key)) {
        (here["paused_keys"], there["paused_keys"]) =
            (json!(existing.paused_keys), json!(exported.paused_keys));
    }
    let objects = [&here, &there].into_iter().filter_map(Value::as_object);
    let names: BTreeSet<&String> = objects.flat_map(|fields| fields.keys()).collect();
    let show = |value: &Value| match value.is_null() {
        true => "not set".into(),
        false => output::shorten(&value.to_string(), 100),
    };
    let describe =
        |name| format!("{name} is {}, but {} in the file", show(&here[name]), show(&there[name]));
    names.into_iter().filter(|name| here[name] != there[name]).map(describe).collect()
}

impl QueueChange<'_> {
    pub(super) async fn apply(self, client: &Client) -> Result<(), Failure> {
        let Self { name, exported, is_new } = self;
        client
            .put_queue(name, &QueueSettings::default())
            .json_body(exported.settings.clone())
            .await?;
        if exported.paused {
            client.pause_queue(name).await?;
        }
        for key in &exported.paused_keys {
            client.pause_key(name, key).await?;
        }
        let verb = if is_new { "created" } else { "changed" };
        eprintln!("{verb} queue {name}{}", if exported.paused { ", paused" } else { "" });
        Ok(())
    }
}
