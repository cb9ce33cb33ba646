//! Queues for the Rust client of release 0.0.2, which rejects settings that it does not know.

use axum::response::Response;
use ferry_api::QueueDocument;
use ferry_core::Feature;
use ferry_core::command::{PutQueue, QueueSettings};
use ferry_types::QueueName;

use super::{current_settings, put_command, put_response};
use crate::operations::{propose, propose_correction};
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::state::Services;

/// The settings that a client can read.
#[derive(Clone, Copy)]
pub(super) enum KnownSettings {
    All,
    Legacy,
}

impl KnownSettings {
    pub(super) fn of(services: &Services, request: &ApiRequest) -> Self {
        if request.is_legacy(&services.config.legacy_clients) { Self::Legacy } else { Self::All }
    }

    /// Leaves out the other settings.
    pub(super) fn show(self, mut queue: QueueDocument) -> QueueDocument {
        if let Self::Legacy = self {
            queue.settings.dead_letter_queue = None;
            queue.settings.annotations.clear();
            queue.settings.key_rate = None;
            queue.settings.types = None;
        }
        queue
    }
}

/// Returns true if a `PUT` could remove settings that its client cannot see.
pub(super) fn must_keep_settings(
    services: &Services,
    request: &ApiRequest,
) -> Result<bool, ApiError> {
    Ok(request.is_legacy(&services.config.legacy_clients)
        && services.replica.format_level() >= Feature::QueueIfAbsent.level()
        && !request.query.flag("if_absent", false)?)
}

/// Replaces the settings that a legacy client can see, and keeps the others, also if another client
/// sets them at the same time.
pub(super) async fn put(
    services: &Services,
    request: &ApiRequest,
    queue: &QueueName,
) -> Result<Response, Exit> {
    let wanted = put_command(services, queue, &request.json()?)?;
    let build = || {
        Ok(match current_settings(services, request, queue)? {
            None => PutQueue { if_absent: true, ..wanted.clone() },
            Some(current) => {
                let settings = with_hidden(&wanted.settings, &current);
                PutQueue { settings, expected: Some(current), ..wanted.clone() }
            }
        })
    };
    let is_wanted = |stored: &QueueSettings| *stored == with_hidden(&wanted.settings, stored);
    let (mut applied, mut reply) = propose(services, request, build).await?;
    let mut corrections = 0;
    // `if_absent` has changed nothing if another request has just created the queue.
    while !reply.created && reply.status.as_ref().is_some_and(|it| !is_wanted(&it.settings)) {
        corrections += 1;
        (applied, reply) = propose_correction(services, request, corrections, build).await?;
    }
    put_response(services, request, queue, (applied, reply))
}

fn with_hidden(wanted: &QueueSettings, current: &QueueSettings) -> QueueSettings {
    let mut settings = wanted.clone();
    settings.key_rate = settings.key_rate.or(current.key_rate);
    if settings.dead_letter_queue.is_none() {
        settings.dead_letter_queue.clone_from(&current.dead_letter_queue);
    }
    if settings.declared.is_none() {
        settings.declared.clone_from(&current.declared);
    }
    settings.types =
        settings.types.or_else(|| current.types.clone()).filter(|it| !it.by_name.is_empty());
    if settings.annotations.is_empty() {
        settings.annotations.clone_from(&current.annotations);
    }
    settings
}
