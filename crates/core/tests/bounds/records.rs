use ferry_core::command::{
    Ack, Action, Cancel, ChangeTask, LeaseAck, Nack, NewTask, OnConflict, PutQueue, QueueSettings,
    Release, Signal, Step,
};
use ferry_core::reply::Lease;
use ferry_core::{Command, EventName, Rejection, StateName};
use ferry_types::TaskId;
use ferry_types::limits::{PAYLOAD_BYTES_MAX, RECORDS_MAX};

use crate::Node;
use crate::commands::{append, batch, children, enqueue, settle, task, transact, unique, wait};

/// Leases a task that fills its queue, which keeps no finished tasks.
pub(crate) fn parent() -> (Node, Lease) {
    let mut node = Node::new();
    let settings = QueueSettings {
        max_tasks: Some(1),
        max_bytes: Some(1),
        max_lost_leases: 2,
        result_retention_ms: 0,
        ..QueueSettings::standard()
    };
    node.accept(Command::PutQueue(Box::new(PutQueue {
        queue: "q".into(),
        settings,
        ..PutQueue::default()
    })));
    node.accept(replace());
    let lease = node.lease("q")[0];
    (node, lease)
}

fn replace() -> Command {
    enqueue("q", [task(|it| it.unique = unique(1, OnConflict::Replace))])
}

pub(crate) fn start(lease: Lease, count: usize) -> Command {
    children(lease, batch("q", vec![NewTask::default(); count]))
}

pub(crate) fn signal(bytes: usize) -> Command {
    Command::Signal(Box::new(Signal {
        task: 1,
        value: vec![b'1'; bytes].into(),
        ..Signal::default()
    }))
}

pub(crate) fn ack(leases: &[Lease], bytes: usize) -> Command {
    settle(leases, &Action::Ack(Ack { result: vec![b'1'; bytes].into(), ..Ack::default() }))
}

#[test]
fn a_signal_wakes_its_task_whenever_it_arrives() {
    for position in 0..3 {
        let (mut node, lease) = parent();
        let mut commands = vec![append(lease, 1, 1), wait(&[lease], 1, 0)];
        commands.insert(position, signal(1));
        node.apply(commands);
        let leases = node.lease("q");
        assert_eq!(leases[0].attempt, 1);
        node.accept(wait(&leases, 2, 0));
        assert_eq!((node.state(1), node.has_work()), (Some(StateName::Scheduled), false));
        assert_eq!(node.checked.history(TaskId::new(1)).map(|events| events.len()), Some(2));
        assert!(matches!(node.run(replace()), Err(Rejection::AlreadyExists(_))));
    }
}

#[test]
fn an_ended_lease_adds_neither_records_nor_children() {
    let (mut node, lease) = parent();
    node.accept(settle(&[lease], &Action::Release(Release::default())));
    assert_eq!(node.lease("q").len(), 1);
    node.apply([append(lease, 1, 1), start(lease, 1)]);
    assert_eq!((node.checked.records(1).len(), node.state(2)), (0, None));
}

#[test]
fn a_thousand_children_in_a_full_queue_wake_their_parent_once() {
    let (mut node, lease) = parent();
    node.apply([start(lease, 1_000), wait(&[lease], 0, 1_000)]);
    for part in node.lease("q").chunks(333) {
        let step =
            Step::Ack(LeaseAck { task: part[0].task, token: part[0].token, ack: Ack::default() });
        assert!(node.run(transact([step, Step::Cancel(Cancel { task: 0 })])).is_err());
        assert_eq!(node.state(1), Some(StateName::Scheduled));
        node.accept(ack(part, 2));
    }
    assert_eq!(node.checked.records(1).iter().filter(|it| it.value == "11").count(), 1_000);
    let history = node.checked.history(TaskId::new(1)).unwrap_or_default();
    assert_eq!(history.iter().filter(|it| it.event == EventName::Due).count(), 1);
}

#[test]
fn a_cancellation_reaches_all_descendants_over_several_entries() {
    let (mut node, lease) = parent();
    node.apply([start(lease, 2), wait(&[lease], 0, 2)]);
    let middle = node.lease("q");
    node.apply([start(middle[0], 800), start(middle[1], 800), wait(&middle, 0, 800)]);
    node.accept(Command::Cancel(Cancel { task: 1 }));
    assert!(node.has_work());
    node.finish_work();
    assert!((1..=1_603).all(|id| node.state(id).is_none() && node.checked.records(id).is_empty()));
}

#[test]
fn full_records_stay_and_have_room_for_each_outcome() {
    let (mut node, lease) = parent();
    node.accept(signal(PAYLOAD_BYTES_MAX / 2));
    assert!(
        matches!(node.run(signal(PAYLOAD_BYTES_MAX / 2)), Err(Rejection::RecordsFull(it)) if it.signals)
    );
    node.accept(start(lease, 2));
    node.accept(append(lease, RECORDS_MAX as usize - 4, 1));
    node.accept(append(lease, 1, 1));
    assert!(matches!(node.run(start(lease, 1)), Err(Rejection::RecordsFull(it)) if !it.signals));
    let leases = node.lease("q");
    node.accept(ack(&leases, PAYLOAD_BYTES_MAX));
    let last = node.checked.records(1).into_iter().skip(RECORDS_MAX as usize - 2);
    assert!(
        last.map(|it| (it.value.len(), it.omitted)).eq([(PAYLOAD_BYTES_MAX, false), (0, true)])
    );
}

#[test]
fn a_wait_forgives_lost_leases() {
    let (mut node, mut lease) = parent();
    for _ in 0..3 {
        node.accept(settle(
            &[lease],
            &Action::Release(Release { lost: true, ..Release::default() }),
        ));
        let leases = node.lease("q");
        node.apply([wait(&leases, 1, 0), signal(0)]);
        lease = node.lease("q")[0];
        assert_eq!(lease.attempt, 1);
    }
}

#[test]
fn a_unique_child_is_not_replaced_and_can_start_again_after_its_death() {
    let (mut node, lease) = parent();
    let child = |on_conflict| batch("c", [task(|it| it.unique = unique(2, on_conflict))]);
    for _ in 0..2 {
        node.accept(children(lease, child(OnConflict::Reject)));
        let replaced = node.run(Command::Enqueue(child(OnConflict::Replace)));
        assert!(matches!(replaced, Err(Rejection::AlreadyExists(_))));
        let leases = node.lease("c");
        node.accept(settle(&leases, &Action::Nack(Nack { dead: true, ..Nack::default() })));
    }
}

#[test]
fn a_new_delay_keeps_a_wait_but_revives_none() {
    let (mut node, lease) = parent();
    let delay = Command::ChangeTask(Box::new(ChangeTask {
        task: 1,
        delay_ms: Some(9),
        ..ChangeTask::default()
    }));
    node.apply([wait(&[lease], 1, 0), delay.clone(), signal(0)]);
    assert_eq!(node.state(1), Some(StateName::Ready));
    node.apply([delay, signal(0)]);
    assert_eq!(node.state(1), Some(StateName::Scheduled));
}
