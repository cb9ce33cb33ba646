//! A cluster loses the end of its history. Tasks that have succeeded there must not be undone.

use std::collections::BTreeSet;

use ferry_core::command::{
    Ack, Action, AttemptLimits, Cancel, Dequeue, Nack, NewTask, PauseQueue, RecordKind, Release,
    RunNow, Signal, Wake,
};
use ferry_core::reply::Lease;
use ferry_core::{Command, StateName};

use super::Faults;
use super::cluster::Cluster;
use crate::commands::{batch, children, dequeue, settle, task, wait};

const QUEUE: &str = "shop";
const APPROVAL_TIMEOUT_MS: u64 = 3_000;

pub(super) fn history(level: u32, seed: u64) -> Faults {
    let [(mut lost, leases), (mut restored, _)] = [(); 2].map(|()| until_backup(level, seed));
    let (new, mut succeeded) = (restored.checked.machine.next_task().get(), BTreeSet::new());
    let awaits_approval = |id: &u64| lost.task(*id)?.durable.filter(|it| it.wake.signals > 0);
    let approvals: Vec<u64> = (1..new).filter(|id| awaits_approval(id).is_some()).collect();
    approvals.iter().for_each(|id| approve(&mut lost, *id));
    let later = lost.dequeue(dequeue(&[QUEUE], None));
    for lease in leases.into_iter().chain(later) {
        succeeded.extend(lost.settle(lease, &Action::Ack(Ack::default())).map(|it| it.task));
    }
    let timeouts_begin = restored.now;
    pause(&mut restored, true);
    restored.now += restored.random.u64(1..6_000);
    if level >= 5 {
        restored.checked.mark_restored(restored.now);
    }
    restored.now += 1;
    restored.enqueue(QUEUE, undoable(1));
    restored.now += 10_000;
    // An operator cancels some finished tasks, and sends some approvals again.
    for &task in &succeeded {
        if restored.one_in(3) {
            drop(restored.run(Command::Cancel(Cancel { task })));
        } else if approvals.contains(&task) && restored.one_in(2) {
            approve(&mut restored, task);
        }
    }
    pause(&mut restored, false);
    let (mut undone, mut given_up) = (BTreeSet::new(), BTreeSet::new());
    let mut asked_again = BTreeSet::new();
    let mut leases = restored.dequeue(dequeue(&[QUEUE], None));
    while let Some(lease) = leases.pop() {
        undone.extend(restored.task(lease.task).and_then(|it| it.failed).map(|it| it.task));
        let records = restored.checked.records(lease.task);
        let is_approved = records.iter().any(|it| {
            it.kind() == RecordKind::Signal && it.at_ms <= timeouts_begin + APPROVAL_TIMEOUT_MS
        });
        if is_approved && !asked_again.contains(&lease.task) {
            // The lost cluster has also had the second approval.
            asked_again.insert(lease.task);
            await_approval(&mut restored, &[lease], 2);
            continue;
        }
        let has_timed_out = approvals.contains(&lease.task) && !is_approved;
        undone.extend(has_timed_out.then_some(lease.task));
        // A parent fails with its child.
        let outcomes = records.iter().filter(|it| it.kind() == RecordKind::Outcome);
        for child in outcomes.filter(|it| it.state() != StateName::Succeeded) {
            // Only an operator may give up a child that has succeeded.
            if child.state() != StateName::Cancelled && !given_up.contains(&child.task) {
                undone.insert(child.task);
            }
            if succeeded.contains(&child.task) {
                succeeded.insert(lease.task);
                given_up.insert(lease.task);
                restored.settle(lease, &Action::Nack(Nack { dead: true, ..Nack::default() }));
                leases.extend(restored.dequeue(dequeue(&[QUEUE], None)));
            }
        }
    }
    restored.now += APPROVAL_TIMEOUT_MS;
    let timed_out = restored.dequeue(dequeue(&[QUEUE], None)).into_iter().map(|it| it.task);
    undone.extend(timed_out.filter(|it| asked_again.contains(it)));
    // An operator confirms a timeout once. After that, the job runs as any other.
    for task in asked_again {
        drop(restored.run(Command::RunNow(RunNow { task })));
        for _ in 0..2 {
            let mut leases = restored.dequeue(dequeue(&[QUEUE], None));
            leases.retain(|it| it.task == task);
            let has_ended = restored.task(task).is_none_or(|it| it.state.is_finished());
            restored.require(has_ended || !leases.is_empty(), "A: stalled after a restore", task);
            await_approval(&mut restored, &leases, 2);
            restored.now += APPROVAL_TIMEOUT_MS;
        }
    }
    restored.require(undone.contains(&new), "A: a known failure has no handler", new);
    let wrong = undone.intersection(&succeeded).next();
    restored.require(wrong.is_none(), "A: undone after a restore", wrong.map_or(0, |it| *it));
    restored.faults
}

/// Returns a cluster with waiting and running tasks and children, and the leases.
fn until_backup(level: u32, seed: u64) -> (Cluster, Vec<Lease>) {
    let (mut cluster, mut leases) = (Cluster::new(level, seed), Vec::new());
    for _ in 0..12 {
        let new = undoable(cluster.random.u64(2_000..8_000));
        cluster.now += 100;
        match cluster.random.u8(..5) {
            0 | 1 => drop(cluster.enqueue(QUEUE, new)),
            2 => leases.extend(cluster.dequeue(Dequeue {
                max: 1,
                lease_ms: Some(4_000),
                ..dequeue(&[QUEUE], None)
            })),
            3 => await_approval(&mut cluster, leases.pop().as_slice(), 1),
            _ => {
                let Some(&parent) = leases.last() else { continue };
                drop(cluster.run(children(parent, batch(QUEUE, [new]))));
                if cluster.one_in(2) {
                    drop(cluster.run(wait(&leases.split_off(leases.len() - 1), 0, 1)));
                }
            }
        }
    }
    (cluster, leases)
}

fn await_approval(cluster: &mut Cluster, leases: &[Lease], signals: u32) {
    let wake = Some(Wake { signals, outcomes: 0 });
    let wait = Release { delay_ms: APPROVAL_TIMEOUT_MS, wake, ..Release::default() };
    drop(cluster.run(settle(leases, &Action::Release(wait))));
}

fn approve(cluster: &mut Cluster, task: u64) {
    drop(
        cluster
            .run(Command::Signal(Signal { task, name: "ok".into(), ..Signal::default() }.into())),
    );
}

fn pause(cluster: &mut Cluster, paused: bool) {
    drop(cluster.run(Command::PauseQueue(PauseQueue { queue: QUEUE.into(), paused, key: None })));
}

fn undoable(ttl_ms: u64) -> NewTask {
    task(|it| {
        (it.on_failure, it.on_cancel, it.undo) = (true, true, true);
        (it.ttl_ms, it.attempt_limits) = (Some(ttl_ms), AttemptLimits::new(Some(1), None));
    })
}
