use ferry_core::command::{Ack, Action, Cancel, NewTask, OnConflict, Step, TaskAction};
use ferry_core::rejection::Deferred;
use ferry_core::{Change, Command, Entry, Rejection, StateName};
use ferry_types::limits::DEPENDENCIES_MAX;

use crate::commands::{
    batch, dequeue, enqueue, fan_in, leases, proposal, set_fair, settle, sweep, task, transact,
    unique,
};
use crate::{Node, count};

fn plain(tasks: usize) -> Vec<NewTask> {
    vec![NewTask::default(); tasks]
}

fn deleted_waits(changes: &[Change]) -> usize {
    count(changes, |change| matches!(change, Change::DeleteWait(..)))
}

/// Returns a node with a workflow, and the id of its last task, which waits for all others.
fn waiting_for(dependencies: usize) -> (Node, u64) {
    let (mut node, id) = (Node::new(), dependencies as u64 + 1);
    let last = task(|options| options.unique = unique(id, OnConflict::Reject));
    node.accept(fan_in("q", plain(dependencies), vec![last]));
    (node, id)
}

fn ack_all(node: &mut Node) -> Vec<Change> {
    let held = node.lease("q");
    node.accept(settle(&held, &Action::Ack(Ack::default()))).changes
}

#[test]
fn a_task_with_few_dependencies_deletes_its_waits() {
    let (mut node, task) = waiting_for(DEPENDENCIES_MAX);
    assert_eq!(
        deleted_waits(&node.accept(Command::Cancel(Cancel { task })).changes),
        DEPENDENCIES_MAX
    );
}

#[test]
fn abandoned_waits_end_with_their_dependencies() {
    for retention in [0, 100] {
        let (mut node, task) = waiting_for(DEPENDENCIES_MAX + 1);
        node.entry.limits.finished_tasks_max = retention;
        assert_eq!(deleted_waits(&node.accept(Command::Cancel(Cancel { task })).changes), 0);
        assert_eq!(node.state(task), (retention > 0).then_some(StateName::Cancelled));
        node.checked.restart();
        assert_eq!(deleted_waits(&ack_all(&mut node)), DEPENDENCIES_MAX + 1);
        assert_eq!(node.lease("q"), [], "the cancelled task runs");
    }
}

#[test]
fn a_rollback_restores_the_waits() {
    for dependencies in [DEPENDENCIES_MAX, DEPENDENCIES_MAX + 1] {
        let (mut node, id) = waiting_for(dependencies);
        let replacement = task(|options| options.unique = unique(id, OnConflict::Replace));
        let dependant = task(|options| options.depends_on = vec![1, id]);
        let enqueues = [replacement, dependant].map(|task| Step::Enqueue(batch("q", [task])));
        let cancels = [1, id, u64::MAX].map(|task| Step::Cancel(Cancel { task }));
        let result = node.run(transact(enqueues.into_iter().chain(cancels)));
        assert!(
            matches!(&result, Err(Rejection::OperationRefused(it)) if it.operation == 4),
            "{result:?}"
        );
        assert_eq!(node.state(id), Some(StateName::Blocked));
        assert_eq!(deleted_waits(&ack_all(&mut node)), dependencies);
        assert_eq!(node.state(id), Some(StateName::Ready));
    }
}

#[test]
fn a_change_of_fair_is_spread_over_entries() {
    const KEYS: usize = 22_000;
    let mut node = Node::new();
    let keyed = |key: usize| task(|options| options.key = Some(key.to_string()));
    node.accept(enqueue("q", (0..KEYS).map(keyed)));
    let turns =
        |changes: &[Change]| count(changes, |change| matches!(change, Change::PutKeyTurn(_)));

    let mut changes = node.accept(set_fair("q", true)).changes;
    assert!((1..KEYS).contains(&turns(&changes)));
    let applied = node.apply([set_fair("q", false)]);
    assert_eq!(applied.outcomes[0].result, Err(Rejection::Deferred(Deferred::default())));
    changes.extend(applied.changes);
    assert!(node.has_work());
    changes.extend(node.finish_work());
    assert_eq!(turns(&changes), KEYS);
    assert_eq!(node.lease("q").len(), 1_000);
}

#[test]
fn tasks_change_while_the_keys_are_updated() {
    let mut node = Node::new();
    let keyed = |key: usize| task(|options| options.key = Some(format!("{key:05}")));
    node.accept(enqueue("q", (0..22_000).map(keyed)));
    node.accept(set_fair("q", true));
    let cancel = |task| Command::Cancel(Cancel { task });
    let dequeue = Command::Dequeue(dequeue(&["q"], None));
    let applied = node.apply([
        dequeue,
        cancel(1),
        cancel(22_000),
        enqueue("q", [0, 21_998, 30_000].map(keyed)),
    ]);
    assert!(applied.outcomes.iter().all(|outcome| outcome.result.is_ok()));
    assert_eq!(leases(&applied.outcomes[0].result), []);
    node.finish_work();
    assert_eq!(node.lease("q")[0].task, 2);
}

#[test]
fn a_deferred_command_changes_nothing_and_is_not_cached() {
    let mut node = Node::new();
    node.accept(enqueue("q", plain(11_000)));
    let last = proposal(enqueue("other", plain(1)), Some("key".into()));
    let mut proposals = vec![proposal(sweep(TaskAction::Delete), None); 11];
    proposals.push(last.clone());
    let outcomes = node.propose(proposals).outcomes;
    assert_eq!(outcomes[11].result, Err(Rejection::Deferred(Deferred::default())));
    assert!(node.machine().queue("other").is_none());
    let again = node.propose(vec![last]).outcomes.remove(0);
    assert!(again.result.is_ok() && !again.replayed, "{again:?}");
}

#[test]
fn rejecting_an_entry_without_commands_holds_the_deadlines() {
    let mut node = Node::new();
    node.accept(enqueue("q", [task(|options| options.ttl_ms = Some(10))]));
    node.entry.at_ms = 100;
    let rows = node.checked.reject(&node.entry);
    assert!(matches!(rows[..], [Change::PutCounters(counters)] if counters.deadlines_held));
    node.checked.restart();
    node.accept(enqueue("q", plain(1)));
    assert!(node.machine().are_deadlines_held());
    assert_eq!(node.state(1), Some(StateName::Ready));

    node.entry.resumes_deadlines = true;
    node.apply([]);
    assert!(!node.machine().are_deadlines_held());
    assert_eq!(node.state(1), Some(StateName::Expired));
}

#[test]
fn rejecting_an_entry_skips_its_commands_but_raises_the_level() {
    let mut node = Node::new();
    node.entry.level = 1;
    node.accept(enqueue("q", plain(1)));
    let proposals = vec![proposal(enqueue("q", plain(1)), None)];
    node.checked.reject(&Entry { proposals, level: 2, ..node.entry.clone() });
    let machine = node.machine();
    assert!(!machine.are_deadlines_held());
    assert_eq!((machine.format_level(), machine.next_task().get()), (2, 2));
}
