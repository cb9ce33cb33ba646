//! The conditions under which a task waits within its lease.

use std::time::Duration;

use ferry_core::command::{
    DrainWorker, NewTask, PauseQueue, PutQueue, QueueSettings, Rate, TaskOptions, Wake,
};
use ferry_core::reply::Lease;
use ferry_core::{Command, Stay};
use ferry_types::limits::{STAY_LEASE_AGE_MAX, STAY_RECORDS_MIN};
use ferry_types::{LeaseId, LeaseToken, TaskId};

use crate::Node;
use crate::commands::{append, dequeue, enqueue, leases, put_worker, task};
use crate::records::signal;

const FREE: Stay = Stay { is_over: false, has_ready_tasks: false, has_free_slot: true };

/// A worker with two slots for `q` and `side` has leased a task that lacks one record.
fn leased(options: impl FnOnce(&mut TaskOptions)) -> (Node, Lease) {
    let mut node = Node::new();
    node.accept(put_worker("w", "", |it| {
        (it.slots, it.queues) = (2, vec!["q".into(), "side".into()])
    }));
    node.accept(enqueue("q", [task(options)]));
    let lease = leases(&node.run(Command::Dequeue(dequeue(&["q"], Some("w")))))[0];
    node.accept(append(lease, STAY_RECORDS_MIN as usize - 1, 1));
    (node, lease)
}

/// Returns the state of a wait for the second signal.
fn stay(node: &Node, lease: Lease, age: Duration) -> Option<Stay> {
    let lease = LeaseId { task: TaskId::new(lease.task), token: LeaseToken::new(lease.token) };
    node.machine().stay(lease, Wake { signals: 2, outcomes: 0 }, node.machine().now() + age)
}

fn settings(settings: QueueSettings) -> Command {
    Command::PutQueue(Box::new(PutQueue { queue: "q".into(), settings, ..PutQueue::default() }))
}

#[test]
fn a_long_task_stays_and_sees_the_tasks_that_need_its_worker() {
    let (mut node, lease) = leased(|_| {});
    assert_eq!(stay(&node, lease, Duration::ZERO), None);
    node.apply([signal(1), enqueue("other", [NewTask::default()])]);
    assert_eq!(stay(&node, lease, STAY_LEASE_AGE_MAX), Some(FREE));
    assert_eq!(stay(&node, lease, STAY_LEASE_AGE_MAX + Duration::from_millis(1)), None);
    node.accept(enqueue("side", [NewTask::default()]));
    assert_eq!(stay(&node, lease, Duration::ZERO), Some(Stay { has_ready_tasks: true, ..FREE }));
    node.apply([Command::Dequeue(dequeue(&["side"], Some("w"))), signal(1)]);
    let ended = Stay { is_over: true, has_free_slot: false, ..FREE };
    assert_eq!(stay(&node, lease, Duration::ZERO), Some(ended));
}

#[test]
fn no_task_stays_if_a_rule_needs_the_end_of_its_lease() {
    let rate = Some(Rate { per_second_milli: 1_000, ..Rate::default() });
    let rules = [
        settings(QueueSettings { rate, ..QueueSettings::standard() }),
        settings(QueueSettings { key_rate: rate, ..QueueSettings::standard() }),
        settings(QueueSettings { time_limit_ms: Some(10_000), ..QueueSettings::standard() }),
        Command::PauseQueue(PauseQueue { queue: "q".into(), paused: true, key: None }),
        Command::DrainWorker(DrainWorker { worker: "w".into(), resume: false }),
    ];
    for rule in rules {
        let (mut node, lease) = leased(|_| {});
        node.accept(signal(1));
        assert_eq!(stay(&node, lease, Duration::from_secs(1)), Some(FREE));
        node.accept(rule.clone());
        assert_eq!(stay(&node, lease, Duration::from_secs(1)), None, "{rule:?}");
    }
    let (mut node, lease) = leased(|it| it.locks = vec!["printer".into()]);
    node.accept(signal(1));
    assert_eq!(stay(&node, lease, Duration::ZERO), None);
}
