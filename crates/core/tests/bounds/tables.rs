use ferry_core::command::{
    Cancel, DeleteWorker, Idempotency, NewTask, OnConflict, PutSchedule, Recurrence, Require,
    ScheduleSettings, Step,
};
use ferry_core::rejection::TableFull;
use ferry_core::{Change, Command, Rejection, Reply, StateName};
use ferry_types::limits::{EVENT_TABLES_MAX, LARGE_ROW_BYTES};

use crate::Node;
use crate::commands::{
    enqueue, full_labels, proposal, put_worker, set_fair, set_priority, task, transact, unique,
};

/// A limit with room for two rows with [`full_labels`], but not for three.
const TWO_ROWS: u64 = 70_000;

fn large() -> NewTask {
    task(|options| options.labels = full_labels())
}

fn cache(node: &mut Node, api_key: &str, key: usize, command: Command) {
    let key = Idempotency::key_of(api_key, &key.to_string());
    assert!(node.propose(vec![proposal(command, Some(key))]).outcomes[0].result.is_ok());
}

fn cached(node: &Node, api_key: &str) -> Vec<usize> {
    let key = |key: &usize| Idempotency::key_of(api_key, &key.to_string());
    (0..20).filter(|number| node.machine().has_cached_reply(&key(number), false)).collect()
}

#[test]
fn the_api_key_with_the_most_replies_loses_its_oldest() {
    let mut node = Node::new();
    node.entry.limits.idempotency_keys_max = 5;
    (0..2).for_each(|key| cache(&mut node, "quiet", key, set_fair("q", false)));
    (0..10).for_each(|key| cache(&mut node, "loud", key, set_fair("q", false)));
    assert_eq!((cached(&node, "quiet"), cached(&node, "loud")), (vec![0, 1], vec![7, 8, 9]));
}

#[test]
fn large_replies_are_limited_in_bytes() {
    let mut node = Node::new();
    node.accept(enqueue("q", [NewTask::default()]));
    // The reply to 100 operations has 9,600 bytes.
    let check = Step::Require(Require { task: 1, state: StateName::Ready.into() });
    let checks = || transact(vec![check.clone(); 100]);
    node.entry.limits.table_bytes_max = 30_000;
    cache(&mut node, "quiet", 0, checks());
    cache(&mut node, "loud", 0, set_fair("q", false));
    (1..10).for_each(|key| cache(&mut node, "loud", key, checks()));
    assert_eq!((cached(&node, "quiet"), cached(&node, "loud")), (vec![0], vec![0, 8, 9]));
}

fn finish(node: &mut Node, queue: &str, new: NewTask) {
    let task = node.machine().next_task().get();
    node.apply([enqueue(queue, [new]), Command::Cancel(Cancel { task })]);
}

fn kept(node: &Node) -> Vec<u64> {
    (1..node.machine().next_task().get()).filter(|id| node.state(*id).is_some()).collect()
}

#[test]
fn the_queue_with_the_most_finished_tasks_loses_its_oldest() {
    let mut node = Node::new();
    node.entry.limits.finished_tasks_max = 5;
    (0..2).for_each(|_| finish(&mut node, "quiet", NewTask::default()));
    (0..10).for_each(|_| finish(&mut node, "loud", NewTask::default()));
    assert_eq!(kept(&node), [1, 2, 10, 11, 12]);
}

#[test]
fn large_finished_tasks_are_limited_in_bytes() {
    let mut node = Node::new();
    node.entry.limits.table_bytes_max = TWO_ROWS;
    finish(&mut node, "quiet", large());
    finish(&mut node, "loud", NewTask::default());
    (0..5).for_each(|_| finish(&mut node, "loud", large()));
    assert_eq!(kept(&node), [1, 2, 7]);
}

#[test]
fn events_are_limited_in_bytes() {
    const TABLE_BYTES: u64 = 1_000;
    const EVENT_BYTES: u64 = 16;
    let mut node = Node::new();
    node.entry.limits.table_bytes_max = TABLE_BYTES;
    for entry in 1..=60 {
        node.accept(enqueue("q", vec![NewTask::default(); 100]));
        let events: u64 = node.checked.events().map(|row| row.events.len() as u64).sum();
        // Each half ends with the entry that exceeds it.
        assert!(events <= EVENT_TABLES_MAX * TABLE_BYTES / EVENT_BYTES + 200, "{events} events");
        assert!(events >= 100 * entry.min(9), "only {events} events");
    }
}

fn full(table: &str) -> Option<Rejection> {
    Some(Rejection::TableFull(TableFull { table: table.into(), limit: TWO_ROWS }))
}

#[test]
fn large_workers_are_limited_in_bytes() {
    let mut node = Node::new();
    node.entry.limits.table_bytes_max = TWO_ROWS;
    let large = |name| put_worker(name, "", |settings| settings.labels = full_labels());
    node.apply(["a", "b"].map(large));
    assert_eq!(node.run(large("c")).err(), full("workers"));
    node.accept(large("a"));
    node.accept(put_worker("c", "", |_| {}));
    assert_eq!(node.run(large("c")).err(), full("workers"));
    node.accept(Command::DeleteWorker(DeleteWorker { worker: "a".into() }));
    node.accept(large("c"));
}

#[test]
fn large_schedules_are_limited_in_bytes() {
    let mut node = Node::new();
    node.entry.limits.table_bytes_max = TWO_ROWS;
    let put = |name: &str, task| {
        let recurrence = Some(Recurrence::EveryMs(1_000));
        let settings =
            ScheduleSettings { recurrence, queue: "q".into(), task, ..Default::default() };
        Command::PutSchedule(Box::new(PutSchedule {
            schedule: name.into(),
            settings,
            next_at_ms: Some(1_000),
        }))
    };
    node.apply([put("a", large()), put("b", large())]);
    assert_eq!(node.run(put("c", large())).err(), full("schedules"));
    node.accept(put("a", NewTask::default()));
    node.accept(put("c", large()));
}

#[test]
fn a_repeated_request_gets_its_large_lists_back() {
    let mut node = Node::new();
    let mut owner = large();
    (owner.options.unique, owner.options.locks) = (unique(1, OnConflict::Return), vec!["l".into()]);
    node.accept(enqueue("q", [owner.clone()]));
    for (key, command) in [("a", enqueue("q", [owner])), ("b", set_priority(1, 3))] {
        let request = vec![proposal(command, Some(key.into()))];
        let mut first = node.propose(request.clone());
        let stored = first.changes.iter().find_map(|change| {
            if let Change::PutIdempotency(row) = change {
                Some(prost::Message::encoded_len(row))
            } else {
                None
            }
        });
        assert!(stored.is_some_and(|bytes| (bytes as u64) < LARGE_ROW_BYTES), "{stored:?}");
        node.checked.restart();
        let (first, again) = (first.outcomes.remove(0), node.propose(request).outcomes.remove(0));
        assert!(again.replayed && again.result == first.result);
        let row = match &again.result {
            Ok(Reply::TaskChanged(changed)) => Some(&changed.row),
            Ok(Reply::Enqueued(enqueued)) => enqueued.existing[0].row.as_deref(),
            _ => None,
        };
        assert!(row.is_some_and(|row| row.options.labels == full_labels()));
    }
}
