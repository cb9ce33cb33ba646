//! Examples of rejections.

use ferry_core::rejection::{
    AlreadyExists, IdempotencyMismatch, LeaseLost, LeaseNotFound, OperationRefused, QueueFull,
    QueueNotEmpty, QueueNotFound, StateCounts, TaskNotFound, TooManyQueues, WrongState,
};
use ferry_core::reply::Refused;
use ferry_core::{Rejection, StateName};

use super::{api_keys, order, schedule, workers, workflows};

/// Returns each rejection as it is stored in the outcome of a settlement.
pub(crate) fn rejections() -> impl Iterator<Item = (&'static str, Refused)> {
    let queue = || "q".into();
    let counts = StateCounts {
        scheduled: 61,
        ready: 62,
        leased: 63,
        retrying: 64,
        succeeded: 65,
        dead: 66,
        ..StateCounts::default()
    };
    let exists = AlreadyExists { task: 76, unique: "u".into(), ..AlreadyExists::default() };
    let sibling = AlreadyExists { task: 0, item: Some(5), sibling: Some(4), ..exists.clone() };
    let refused = Refused { rejection: Some(Rejection::AlreadyExists(exists.clone())) };
    let operation = OperationRefused { operation: 77, refused: Some(Box::new(refused)) };
    let wrong = WrongState { task: 75, state: StateName::Expired.into(), ..WrongState::default() };
    let lost = LeaseLost { task: 67, token: 68, state: StateName::Dead.into(), attempt: 69 };
    let all = [
        ("rejection-queue-not-found", Rejection::QueueNotFound(QueueNotFound { queue: queue() })),
        (
            "rejection-queue-full",
            Rejection::QueueFull(QueueFull { queue: queue(), limit: 70, bytes: true }),
        ),
        (
            "rejection-queue-not-empty",
            Rejection::QueueNotEmpty(QueueNotEmpty { queue: queue(), counts }),
        ),
        ("rejection-lease-lost", Rejection::LeaseLost(lost)),
        (
            "rejection-lease-not-found",
            Rejection::LeaseNotFound(LeaseNotFound { task: 71, token: 72 }),
        ),
        (
            "rejection-idempotency-mismatch",
            Rejection::IdempotencyMismatch(IdempotencyMismatch { key: "key".into() }),
        ),
        ("rejection-too-many-queues", Rejection::TooManyQueues(TooManyQueues { limit: 73 })),
        (
            "rejection-task-not-found",
            Rejection::TaskNotFound(TaskNotFound { task: 74, item: None }),
        ),
        (
            "rejection-task-not-found-item",
            Rejection::TaskNotFound(TaskNotFound { task: 74, item: Some(3) }),
        ),
        ("rejection-wrong-state", Rejection::WrongState(wrong)),
        ("rejection-already-exists", Rejection::AlreadyExists(exists)),
        ("rejection-already-exists-sibling", Rejection::AlreadyExists(sibling)),
        ("rejection-operation-refused", Rejection::OperationRefused(operation)),
    ];
    all.into_iter()
        .chain(order::rejections())
        .chain(workers::rejections())
        .chain(workflows::rejections())
        .chain(schedule::rejections())
        .chain(api_keys::rejections())
        .map(|(name, rejection)| (name, Refused { rejection: Some(rejection) }))
}
