//! Queues and named limits.

use std::collections::BTreeMap;

use ferry_api as api;
use ferry_core::command::{self, BestFit, LeastLoaded};
use ferry_core::rejection;
use ferry_core::reply::QueueStatus;
use ferry_core::row::{PacedMove, TimeOffset};
use ferry_core::{LimitView, QueueView};
use ferry_types::{QueueName, Timestamp};

/// Checks and converts the settings of a queue.
pub(crate) fn queue_settings(
    settings: &api::QueueSettings,
) -> Result<command::QueueSettings, api::InvalidField> {
    settings.check()?;
    Ok(command::QueueSettings {
        lease_ms: settings.lease_ms,
        max_attempts: settings.max_attempts,
        max_lost_leases: settings.max_lost_leases,
        time_limit_ms: settings.time_limit_ms,
        retry: retry_policy(settings.retry.check()?),
        max_tasks: settings.max_tasks,
        max_bytes: settings.max_bytes,
        ttl_ms: settings.ttl_ms,
        result_retention_ms: settings.result_retention_ms,
        dead_retention_ms: settings.dead_retention_ms,
        max_concurrency: settings.max_concurrency,
        rate: settings.rate.map(rate).transpose()?,
        key_concurrency: settings.key_concurrency,
        fair: settings.fair,
        sealed: settings.sealed,
        key_rate: settings.key_rate.map(rate).transpose()?,
        assign: assign_policy(&settings.assign),
        dead_letter_queue: settings.dead_letter_queue.as_ref().map(|queue| queue.as_str().into()),
        annotations: settings.annotations.clone(),
        declared: settings.declared.clone(),
        types: settings.types.as_ref().map(task_types),
    })
}

fn task_types(types: &BTreeMap<String, api::TaskDefaults>) -> Box<command::TaskTypes> {
    let by_name = types.iter().map(|(name, it)| (name.clone(), task_defaults(it))).collect();
    let moved = |(name, it): (&String, &api::TaskDefaults)| {
        Some((name.clone(), it.queue.as_ref()?.to_string()))
    };
    Box::new(command::TaskTypes { by_name, moved: types.iter().filter_map(moved).collect() })
}

fn types_document(types: command::TaskTypes) -> BTreeMap<String, api::TaskDefaults> {
    let command::TaskTypes { by_name, mut moved } = types;
    let with_queue = |(name, stored)| {
        let mut it = defaults_document(stored);
        it.queue = moved.remove(&name).map(QueueName::from_stored);
        (name, it)
    };
    by_name.into_iter().map(with_queue).collect()
}

/// Converts options that have been checked.
pub(super) fn task_defaults(it: &api::TaskDefaults) -> command::TaskDefaults {
    command::TaskDefaults {
        max_attempts: it.max_attempts,
        lease_ms: it.lease_ms,
        ttl_ms: it.ttl_ms,
        retry: it.retry.as_ref().and_then(|retry| retry.check().ok()).map(retry_policy),
        max_lost_leases: it.max_lost_leases,
        time_limit_ms: it.time_limit_ms,
        on_failure: it.on_failure || it.undo,
        on_cancel: it.on_cancel || it.undo,
        undo: it.undo,
    }
}

pub(super) fn defaults_document(stored: command::TaskDefaults) -> api::TaskDefaults {
    let mut it = api::TaskDefaults::default();
    (it.max_attempts, it.max_lost_leases) = (stored.max_attempts, stored.max_lost_leases);
    (it.lease_ms, it.time_limit_ms) = (stored.lease_ms, stored.time_limit_ms);
    (it.ttl_ms, it.retry) = (stored.ttl_ms, stored.retry.map(retry_document));
    (it.on_failure, it.on_cancel, it.undo) = (stored.on_failure, stored.on_cancel, stored.undo);
    it
}

/// Returns the settings of a queue as in the API.
pub(crate) fn settings_document(settings: command::QueueSettings) -> api::QueueSettings {
    api::QueueSettings {
        lease_ms: settings.lease_ms,
        max_attempts: settings.max_attempts,
        max_lost_leases: settings.max_lost_leases,
        time_limit_ms: settings.time_limit_ms,
        retry: retry_document(settings.retry),
        max_tasks: settings.max_tasks,
        max_bytes: settings.max_bytes,
        ttl_ms: settings.ttl_ms,
        result_retention_ms: settings.result_retention_ms,
        dead_retention_ms: settings.dead_retention_ms,
        max_concurrency: settings.max_concurrency,
        rate: settings.rate.map(rate_document),
        key_concurrency: settings.key_concurrency,
        fair: settings.fair,
        sealed: settings.sealed,
        key_rate: settings.key_rate.map(rate_document),
        assign: assign_policy_document(settings.assign),
        dead_letter_queue: settings.dead_letter_queue.map(QueueName::from_stored),
        annotations: settings.annotations,
        // Only a request for it returns the record, which can be large.
        declared: None,
        types: settings.types.map(|types| types_document(*types)),
        ..api::QueueSettings::default()
    }
}

fn assign_policy(policy: &api::AssignPolicy) -> Option<command::AssignPolicy> {
    Some(match policy {
        api::AssignPolicy::Pull => return None,
        api::AssignPolicy::LeastLoaded => command::AssignPolicy::LeastLoaded(LeastLoaded {}),
        api::AssignPolicy::BestFit => command::AssignPolicy::BestFit(BestFit {}),
        api::AssignPolicy::Spread(label) => command::AssignPolicy::Spread(label.clone()),
    })
}

fn assign_policy_document(policy: Option<command::AssignPolicy>) -> api::AssignPolicy {
    match policy {
        None => api::AssignPolicy::Pull,
        Some(command::AssignPolicy::LeastLoaded(_)) => api::AssignPolicy::LeastLoaded,
        Some(command::AssignPolicy::BestFit(_)) => api::AssignPolicy::BestFit,
        Some(command::AssignPolicy::Spread(label)) => api::AssignPolicy::Spread(label),
    }
}

pub(super) fn retry_policy(retry: api::CheckedRetry) -> command::RetryPolicy {
    command::RetryPolicy {
        initial_ms: retry.initial_ms,
        multiplier_milli: retry.multiplier_milli,
        max_ms: retry.max_ms,
        jitter_milli: retry.jitter_milli,
    }
}

pub(super) fn retry_document(retry: command::RetryPolicy) -> api::RetryPolicy {
    api::RetryPolicy::from(api::CheckedRetry {
        initial_ms: retry.initial_ms,
        multiplier_milli: retry.multiplier_milli,
        max_ms: retry.max_ms,
        jitter_milli: retry.jitter_milli,
    })
}

fn rate(rate: api::Rate) -> Result<command::Rate, api::InvalidField> {
    let frequency = rate.frequency()?;
    let (per_second_milli, divisor) = match frequency.whole_count_in(1_000) {
        Some(per_second_milli) => (per_second_milli, 0),
        None => (frequency.count() * 1_000, frequency.seconds()),
    };
    Ok(command::Rate { per_second_milli, burst: rate.burst, divisor })
}

fn rate_document(rate: command::Rate) -> api::Rate {
    let command::Rate { per_second_milli, burst, divisor } = rate;
    api::Rate { per_second: per_second_milli as f64 / (1_000.0 * divisor.max(1) as f64), burst }
}

pub(crate) fn counts(counts: &rejection::StateCounts) -> api::StateCounts {
    api::StateCounts {
        scheduled: counts.scheduled,
        blocked: counts.blocked,
        ready: counts.ready,
        leased: counts.leased,
        retrying: counts.retrying,
        succeeded: counts.succeeded,
        dead: counts.dead,
        cancelled: counts.cancelled,
        expired: counts.expired,
    }
}

/// Returns a queue as of the replicated time `now`.
pub(crate) fn queue_document(view: QueueView, now: Timestamp) -> api::QueueDocument {
    let per_second = |count: u64| count as f64 / QueueView::RATE_WINDOW.as_secs_f64();
    let age = |at: Timestamp| now.saturating_since(at).as_millis();
    api::QueueDocument {
        queue: view.name,
        settings: settings_document(view.settings),
        paused: view.paused,
        paused_keys: Vec::new(),
        counts: counts(&view.counts),
        complete_since: view.complete_since,
        bytes: view.bytes,
        oldest_ready_age_ms: view
            .oldest_ready_at
            .map(|at| u64::try_from(age(at)).unwrap_or(u64::MAX)),
        waits_for: None,
        rates: Some(api::QueueRates {
            enqueue_per_second: per_second(view.enqueued_recently),
            ack_per_second: per_second(view.acked_recently),
        }),
    }
}

/// Returns a queue in its state after a command.
///
/// Each node measures the rates itself, so they are omitted: a repeated request must get the same
/// response. A new queue has rates of zero.
pub(crate) fn queue_document_after_write(
    name: QueueName,
    status: &QueueStatus,
    is_new: bool,
) -> api::QueueDocument {
    api::QueueDocument {
        queue: name,
        settings: settings_document(status.settings.clone()),
        paused: status.paused,
        paused_keys: Vec::new(),
        counts: counts(&status.counts),
        complete_since: None,
        bytes: status.bytes,
        oldest_ready_age_ms: status.oldest_ready_age_ms,
        waits_for: None,
        rates: is_new.then(api::QueueRates::default),
    }
}

/// Checks and converts the settings of a named limit.
pub(crate) fn limit_settings(
    settings: api::LimitSettings,
) -> Result<command::LimitSettings, api::InvalidField> {
    settings.check()?;
    let api::LimitMatch { queue, key, task_type } = settings.scope;
    Ok(command::LimitSettings {
        scope: command::LimitScope { queue: queue.map(Into::into), key, task_type },
        max_concurrency: settings.max_concurrency,
        rate: settings.rate.map(rate).transpose()?,
        paused: false,
    })
}

pub(crate) fn limit_document(view: LimitView) -> api::LimitDocument {
    let command::LimitSettings { scope, max_concurrency, rate, paused } = view.settings;
    let queue = scope.queue.map(QueueName::from_stored);
    api::LimitDocument {
        limit: view.name,
        scope: api::LimitMatch { queue, key: scope.key, task_type: scope.task_type },
        max_concurrency,
        rate: rate.map(rate_document),
        paused,
        leased: view.leased,
    }
}

pub(crate) fn move_list(moves: &[PacedMove], offset: TimeOffset) -> api::MoveList {
    let status = |paced: &PacedMove| {
        let reasons = [
            (paced.lost_target, api::Code::QueueNotFound),
            (paced.waits_for_room, api::Code::QueueFull),
            (paced.denied, api::Code::Forbidden),
        ];
        let mut status = api::MoveStatus::default();
        status.started_at = offset.real_of_millis(paced.started_at_ms);
        status.to = paced.change.to.as_deref().map(QueueName::from_stored);
        (status.per_second, status.moved) = (paced.change.per_second(), paced.moved());
        status.skipped = super::skipped(paced.change.from.and_then(|it| it.skipped));
        status.running = paced.next_at_ms.is_some();
        status.stopped = reasons.into_iter().find_map(|(applies, code)| applies.then_some(code));
        status
    };
    let mut list = api::MoveList::default();
    list.moves = moves.iter().map(status).collect();
    list
}
