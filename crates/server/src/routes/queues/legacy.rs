//! Queues for the Rust client of release 0.0.2, which rejects settings that it does not know.

use ferry_api::{QueueDocument, QueueSettings};
use ferry_core::command;

use crate::request::ApiRequest;
use crate::state::Services;
use crate::translate;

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
        }
        queue
    }
}

/// Adds the current settings that a legacy client cannot see, so that writing back what it has read
/// does not remove them. Also returns the settings that the queue must still have.
pub(super) fn keep_hidden(
    mut new: QueueSettings,
    current: Option<command::QueueSettings>,
) -> (QueueSettings, Option<command::QueueSettings>) {
    let current = current.filter(|it| it.dead_letter_queue.is_some() || !it.annotations.is_empty());
    if let Some(kept) = current.clone().map(translate::settings_document) {
        new.dead_letter_queue = new.dead_letter_queue.or(kept.dead_letter_queue);
        if new.annotations.is_empty() {
            new.annotations = kept.annotations;
        }
    }
    (new, current)
}
