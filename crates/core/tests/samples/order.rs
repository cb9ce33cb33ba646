//! Examples for ordering, limits and locks.

use ferry_core::command::{
    DeleteLimit, Enqueue, LimitScope, LimitSettings, NewTask, PutLimit, PutQueue, QueueSettings,
    Rate, TaskOptions,
};
use ferry_core::rejection::{LimitNotFound, SettingsChanged, TooManyKeys, TooManyLimits};
use ferry_core::reply::{Dequeued, LimitDeleted, LimitPut};
use ferry_core::row::{CountersRow, KeyTurnRow, LimitRow, QueueRow, TaskRow};
use ferry_core::{Command, Rejection, Reply, StateName};

const RATE: Rate = Rate { per_second_milli: 201, burst: Some(202), divisor: 0 };

fn settings() -> QueueSettings {
    QueueSettings {
        max_concurrency: Some(203),
        rate: Some(RATE),
        key_concurrency: Some(204),
        fair: true,
        ..QueueSettings::standard()
    }
}

fn limit() -> LimitSettings {
    let scope = LimitScope {
        queue: Some("q".into()),
        key: Some("k".into()),
        task_type: Some("type".into()),
    };
    LimitSettings { scope, max_concurrency: Some(205), rate: Some(RATE), paused: false }
}

fn options() -> TaskOptions {
    let locks = vec!["l".into(), "m".into()];
    TaskOptions { key: Some("k".into()), locks, ..TaskOptions::default() }
}

pub(crate) fn commands() -> [(&'static str, Command); 4] {
    let task = NewTask { options: options(), ..NewTask::default() };
    let enqueue =
        Enqueue { queue: "q".into(), tasks: vec![task], create_queue: false, if_annotation: None };
    let put = PutQueue {
        queue: "q".into(),
        settings: settings(),
        expected: Some(settings()),
        if_absent: false,
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    };
    let put_limit = PutLimit { limit: "l".into(), settings: limit() };
    [
        ("command-enqueue-key-and-locks", Command::Enqueue(enqueue)),
        ("command-put-queue-rate-and-keys", Command::PutQueue(Box::new(put))),
        ("command-put-limit", Command::PutLimit(Box::new(put_limit))),
        ("command-delete-limit", Command::DeleteLimit(DeleteLimit { limit: "l".into() })),
    ]
}

pub(crate) fn exact_rates() -> [(&'static str, Command); 2] {
    let rate = Some(Rate { divisor: 216, ..RATE });
    let settings = QueueSettings { rate, ..settings() };
    let put = PutQueue {
        queue: "q".into(),
        settings,
        expected: None,
        if_absent: false,
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    };
    let put_limit = PutLimit { limit: "l".into(), settings: LimitSettings { rate, ..limit() } };
    [
        ("command-put-queue-exact-rate", Command::PutQueue(Box::new(put))),
        ("command-put-limit-exact-rate", Command::PutLimit(Box::new(put_limit))),
    ]
}

pub(crate) fn replies() -> [(&'static str, Reply); 4] {
    let nothing = Dequeued { not_before_ms: Some(206), ..Dequeued::default() };
    [
        ("reply-dequeued-not-before", Reply::Dequeued(nothing)),
        ("reply-limit-put", Reply::LimitPut(LimitPut { created: true, leased: 0 })),
        ("reply-limit-put-leased", Reply::LimitPut(LimitPut { created: false, leased: 3 })),
        ("reply-limit-deleted", Reply::LimitDeleted(LimitDeleted {})),
    ]
}

pub(crate) fn rejections() -> [(&'static str, Rejection); 4] {
    let not_found = LimitNotFound { limit: "l".into() };
    let too_many = TooManyKeys { queue: "q".into(), limit: 208 };
    [
        ("rejection-limit-not-found", Rejection::LimitNotFound(not_found)),
        (
            "rejection-settings-changed",
            Rejection::SettingsChanged(SettingsChanged { queue: "q".into(), annotation: None }),
        ),
        ("rejection-too-many-keys", Rejection::TooManyKeys(too_many)),
        ("rejection-too-many-limits", Rejection::TooManyLimits(TooManyLimits { limit: 207 })),
    ]
}

pub(crate) struct OrderRows {
    pub(crate) counters: CountersRow,
    pub(crate) queue: QueueRow,
    pub(crate) task: TaskRow,
    pub(crate) limit: LimitRow,
    pub(crate) key_turn: KeyTurnRow,
}

pub(crate) fn rows() -> OrderRows {
    OrderRows {
        counters: CountersRow { next_turn: 208, ..CountersRow::default() },
        queue: QueueRow {
            id: 209,
            name: "q".into(),
            settings: settings(),
            full_at_ns: 210,
            keyless_turn: Some(211),
            ..QueueRow::default()
        },
        task: TaskRow {
            id: 212,
            state: StateName::Ready.into(),
            options: options(),
            ..TaskRow::default()
        },
        limit: LimitRow { limit: "l".into(), settings: limit(), full_at_ns: 213 },
        key_turn: KeyTurnRow { queue: 214, key: "k".into(), turn: 215 },
    }
}
