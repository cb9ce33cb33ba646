//! The rows of the table of failures add up, however many different errors there are.

use std::collections::BTreeSet;

use ferry_core::command::{Action, Nack, PutQueue, QueueSettings, TaskFilter};
use ferry_core::{Command, Direction, FailureView, Machine, StateName};
use ferry_types::TaskId;

use crate::Node;
use crate::commands::{HOUR_MS, enqueue, settle, task};

fn rows(machine: &Machine) -> Vec<FailureView> {
    let mut counts = machine.failures_to_count(None, |_| true);
    while !counts.is_complete() {
        machine.count_failures(&mut counts);
    }
    machine.failures(None, usize::MAX, |_| true, counts)
}

fn selected(machine: &Machine, filter: &TaskFilter) -> BTreeSet<TaskId> {
    let found = machine.task_ids(filter, Direction::Ascending, None, usize::MAX, |_| true);
    found.expect("the filter names no queue").0.into_iter().collect()
}

/// Returns a word without digits.
fn name(number: usize) -> String {
    number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect()
}

fn put_queue(node: &mut Node, queue: &str, dead_letter_queue: Option<&str>) {
    let dead_letter_queue = dead_letter_queue.map(Into::into);
    let settings =
        QueueSettings { max_lost_leases: 1, dead_letter_queue, ..QueueSettings::standard() };
    let put = PutQueue { queue: queue.into(), settings, ..PutQueue::default() };
    node.accept(Command::PutQueue(Box::new(put)));
}

#[test]
fn the_rows_cover_every_failed_attempt_and_every_dead_task() {
    for seed in 0..12 {
        let (mut node, mut random) = (Node::new(), fastrand::Rng::with_seed(seed));
        let (types, errors) = ([1, 3, 90][seed as usize % 3], [5, 500][seed as usize % 2]);
        put_queue(&mut node, "letters", None);
        put_queue(&mut node, "q", (seed >= 6).then_some("letters"));
        let (mut attempts, mut dead) = (0, BTreeSet::new());
        for _ in 0..6 {
            let new = |_| task(|it| it.task_type = Some(name(random.usize(..types))));
            node.accept(enqueue("q", (0..60).map(new)));
            let mut nacks = Vec::new();
            for lease in node.lease("q") {
                let (error, kind) =
                    (format!("no account for {}", name(random.usize(..errors))), random.u8(..8));
                // Long errors are stored on disk.
                let error = (kind > 0).then(|| error + &"\nline".repeat(random.usize(..2) * 200));
                let nack = Nack {
                    error,
                    dead: kind < 5,
                    delay_ms: Some(100 * HOUR_MS),
                    ..Nack::default()
                };
                // The other leases expire.
                nacks.extend((kind < 7).then(|| settle(&[lease], &Action::Nack(nack))));
                dead.extend((kind < 5 || kind == 7).then_some(TaskId::new(lease.task)));
                attempts += 1;
            }
            node.apply(nacks);
            node.entry.at_ms += HOUR_MS;
            node.apply([]);
            node.checked.restart();

            let rows = rows(node.machine());
            let sum = |count: fn(&FailureView) -> u64| rows.iter().map(count).sum::<u64>();
            assert_eq!(sum(|row| row.count), attempts, "seed {seed}");
            assert_eq!(sum(|row| row.dead), dead.len() as u64, "seed {seed}");
            assert_eq!(sum(|row| row.dead + row.retrying), attempts, "seed {seed}");
            assert!(rows.len() <= 101 && rows.is_sorted_by_key(|row| !(row.dead + row.retrying)));
            for row in &rows {
                let filter = TaskFilter { failure: Some(row.id.get()), ..TaskFilter::default() };
                let all = selected(node.machine(), &filter);
                assert_eq!(
                    all.intersection(&dead).count() as u64,
                    row.dead,
                    "seed {seed}: {row:?}"
                );
                let filter = TaskFilter { state: Some(StateName::Retrying.into()), ..filter };
                assert_eq!(selected(node.machine(), &filter).len() as u64, row.retrying);
            }
        }
    }
}

#[test]
fn tasks_that_have_died_without_a_row_are_among_the_other_errors() {
    let mut node = Node::new();
    node.entry.level = 4;
    put_queue(&mut node, "q", None);
    node.accept(enqueue("q", [task(|_| {}), task(|_| {})]));
    node.lease("q");
    node.entry.at_ms += HOUR_MS;
    node.apply([]);
    assert_eq!(rows(node.machine()), []);

    node.entry.level = 5;
    node.apply([]);
    let [row] = &rows(node.machine())[..] else { panic!("there must be one row") };
    assert_eq!((row.is_sum, row.dead, row.last_error.as_deref()), (true, 2, Some("lease expired")));
    let filter = TaskFilter { failure: Some(row.id.get()), ..TaskFilter::default() };
    assert_eq!(selected(node.machine(), &filter).len(), 2);
}
