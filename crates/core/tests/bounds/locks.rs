use ferry_core::command::{
    Ack, Action, Assign, AssignPolicy, Assignment, BestFit, Cancel, NewTask, PauseQueue, PutQueue,
    QueueSettings, Session,
};
use ferry_core::{Change, Command, Hold, ScanStep, StateName};
use ferry_types::limits::{LOCK_CLASSES_MAX, LOCKS_MAX};

use crate::commands::{enqueue, put_worker, settle, task};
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
fn tasks_that_cannot_run_keep_no_free_lock_from_others() {
    let mut node = crowded(2);
    node.accept(Command::PauseQueue(PauseQueue { queue: "early".into(), paused: true, key: None }));
    assert_eq!(node.machine().hold_of_queue("late"), Some(Hold::CrowdedLock("0".into())));
    node.entry.level = 3;
    node.accept(enqueue("last", [locking(0, 0..2)]));
    let held = node.lease("late");
    assert_eq!((held.len(), node.lease("last")), (1, Vec::new()));
    // The checked machine verifies that this wakes the other queue.
    node.accept(settle(&held, &Action::Ack(Ack::default())));
    assert_eq!(node.lease("last").len(), 1);
}

#[test]
fn a_surplus_class_can_be_assigned() {
    let mut node = crowded(3);
    let settings = QueueSettings {
        assign: Some(AssignPolicy::BestFit(BestFit {})),
        ..QueueSettings::standard()
    };
    node.accept(Command::PutQueue(Box::new(PutQueue {
        queue: "late".into(),
        settings,
        ..PutQueue::default()
    })));
    node.accept(put_worker("w", "", |worker| worker.queues = vec!["late".into()]));
    let (to, mut items) = (Session { worker: "w".into(), session: 1 }, Vec::new());
    node.machine().scan_candidates("late", node.machine().now(), |task| {
        items.push(Assignment { task: task.id.get(), to: to.clone() });
        ScanStep::Assigned
    });
    node.accept(Command::Assign(Assign { items }));
    assert_eq!(node.state(LOCK_CLASSES_MAX as u64 + 1), Some(StateName::Leased));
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
