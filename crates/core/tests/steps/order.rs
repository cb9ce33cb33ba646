//! Random settings for ordering, limits and locks.

use ferry_core::Command;
use ferry_core::command::{
    AttemptLimits, DeleteLimit, LimitScope, LimitSettings, PutLimit, QueueSettings, Rate,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{TaskCommand, half_seconds, queue, workers};

fn any_of(names: &[&str]) -> impl Strategy<Value = String> + use<> {
    select(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
}

fn any_key() -> impl Strategy<Value = String> {
    any_of(&["x", "y", "z"])
}

fn any_type() -> impl Strategy<Value = String> {
    any_of(&["kind", "sort"])
}

pub(crate) fn key() -> impl Strategy<Value = Option<String>> {
    option::weighted(0.5, any_key())
}

pub(crate) fn task_type() -> impl Strategy<Value = Option<String>> {
    option::weighted(0.3, any_type())
}

pub(crate) fn locks() -> impl Strategy<Value = Vec<String>> {
    prop_oneof![3 => Just(Vec::new()), 1 => vec(any_of(&["l", "m", "n"]), 1..4)]
}

pub(crate) fn attempt_limits() -> impl Strategy<Value = Option<Box<AttemptLimits>>> {
    (option::weighted(0.3, 0..4_u32), time_limit())
        .prop_map(|(max_lost_leases, time_limit)| AttemptLimits::new(max_lost_leases, time_limit))
}

fn time_limit() -> impl Strategy<Value = Option<u64>> {
    option::weighted(0.2, half_seconds(1..10))
}

/// Generates rates with intervals in whole milliseconds, because the reference does not round as
/// the state machine does.
fn rate() -> impl Strategy<Value = Rate> {
    (select(vec![500, 1_000, 2_000]), option::of(1..4_u64))
        .prop_map(|(per_second_milli, burst)| Rate { per_second_milli, burst, divisor: 0 })
}

/// Generates queue settings with random rules for ordering and limits. The other settings are
/// defaults.
pub(crate) fn settings() -> impl Strategy<Value = QueueSettings> {
    let bounds =
        (option::weighted(0.3, 1..4_u64), option::weighted(0.3, rate()), workers::policy());
    let attempts = (0..4_u32, time_limit(), option::of(super::queue()));
    (bounds, option::weighted(0.5, 1..4_u64), any::<bool>(), attempts).prop_map(
        |((max_concurrency, rate, assign), key_concurrency, fair, attempts)| QueueSettings {
            max_lost_leases: attempts.0,
            time_limit_ms: attempts.1,
            declared: fair.then(|| "record".into()),
            annotations: fair.then(|| ("owner".into(), "ops".into())).into_iter().collect(),
            dead_letter_queue: attempts.2,
            max_concurrency,
            rate,
            key_concurrency,
            fair,
            assign,
            ..QueueSettings::standard()
        },
    )
}

/// Generates a command that puts or deletes a named limit.
pub(crate) fn limit_command() -> impl Strategy<Value = Command> {
    let name = || any_of(&["one", "two", "three"]);
    let scope = (option::of(queue()), option::of(any_key()), option::of(any_type()))
        .prop_map(|(queue, key, task_type)| LimitScope { queue, key, task_type });
    let settings = (scope, option::of(1..3_u64), option::weighted(0.4, rate())).prop_map(
        |(scope, max_concurrency, rate)| LimitSettings {
            scope,
            max_concurrency,
            rate,
            paused: false,
        },
    );
    prop_oneof![
        3 => (name(), settings)
            .prop_map(|(limit, settings)| Command::PutLimit(Box::new(PutLimit { limit, settings }))),
        1 => name().prop_map(|limit| Command::DeleteLimit(DeleteLimit { limit })),
    ]
}

pub(super) fn task_change() -> impl Strategy<Value = TaskCommand> {
    let delay_ms = option::weighted(0.4, half_seconds(0..10));
    (option::of(0..30_usize), option::of(0..10_u32), delay_ms)
        .prop_map(|(bytes, priority, delay_ms)| TaskCommand::Change { bytes, priority, delay_ms })
}
