use ferry_core::command::{Ack, Action, Cancel, NewTask};
use ferry_core::{Change, Command};
use ferry_types::limits::{LOCK_CLASSES_MAX, LOCKS_MAX};

use crate::commands::{enqueue, settle, task};
use crate::{Node, count, ids};

fn locking(task_type: usize, locks: impl Iterator<Item = usize>) -> NewTask {
    task(|options| {
        options.task_type = Some(task_type.to_string());
        options.locks = locks.map(|lock| lock.to_string()).collect();
    })
}

/// The queue `late` has one task, whose class is one too many.
fn crowded(level: u32) -> Node {
    let mut node = Node::new();
    node.entry.level = level;
    node.accept(enqueue("early", (0..LOCK_CLASSES_MAX).map(|class| locking(class, 0..1))));
    node.accept(enqueue("late", [locking(0, 0..1)]));
    node
}

#[test]
fn a_surplus_class_competes_after_another_is_done() {
    let mut node = crowded(2);
    assert_eq!(node.lease("late"), []);
    node.accept(Command::Cancel(Cancel { task: 7 }));
    assert_eq!(ids(&node.lease("late")), [LOCK_CLASSES_MAX as u64 + 1]);
    assert_eq!(node.lease("early"), [], "two tasks hold the lock");
}

#[test]
fn a_surplus_class_with_a_higher_priority_competes_at_once() {
    let mut node = crowded(2);
    node.accept(enqueue("urgent", [NewTask { priority: 9, ..locking(0, 0..1) }]));
    assert_eq!(ids(&node.lease("urgent")), [LOCK_CLASSES_MAX as u64 + 2]);
}

#[test]
fn classes_are_limited_from_level_2() {
    assert_eq!(crowded(1).lease("late").len(), 1);
    let mut node = crowded(1);
    node.entry.level = 2;
    assert_eq!(node.lease("late"), []);
}

#[test]
fn released_locks_are_left_to_a_later_entry() {
    const SETS: usize = 3;
    let mut node = Node::new();
    let locks = |set| set * LOCKS_MAX..(set + 1) * LOCKS_MAX;
    node.accept(enqueue("holders", (0..SETS).map(|set| locking(0, locks(set)))));
    let held = node.lease("holders");
    assert_eq!(held.len(), SETS);
    let waiters =
        |set| enqueue("waiters", (0..LOCK_CLASSES_MAX).map(|class| locking(class, locks(set))));
    (0..SETS).for_each(|set| drop(node.accept(waiters(set))));

    let acked = node.accept(settle(&held, &Action::Ack(Ack::default())));
    let left = count(&acked.changes, |change| matches!(change, Change::PutReleasedLock(_)));
    assert!((1..SETS * LOCKS_MAX).contains(&left), "{left} locks are left");
    let later = node.finish_work();
    assert_eq!(count(&later, |change| matches!(change, Change::DeleteReleasedLock(_))), left);
    // A dequeue ends when its steps are used up, so one may not suffice.
    let leased = [node.lease("waiters"), node.lease("waiters")].concat();
    assert_eq!(ids(&leased), [4, 1_004, 2_004]);
}
