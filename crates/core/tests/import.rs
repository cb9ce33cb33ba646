//! Tests `Import` and `RecordBackup`. The checked machine verifies the invariants and the stored
//! rows after every command.

#[allow(dead_code, reason = "other tests use the rest")]
mod checked_machine;
#[allow(dead_code, reason = "other tests use the rest")]
mod commands;

use checked_machine::CheckedMachine;
use commands::{dequeue, enqueue, leases, proposal, settle, task, unique};
use std::sync::atomic::{AtomicU64, Ordering};

use ferry_core::command::{
    Ack, Action, Cancel, DeadTask, DeleteQueue, Dequeue, Import, ImportedTask, NewTask, OnConflict,
    PutQueue, QueueSettings, RecordBackup, TableLimits, TaskIdentity, WorkflowTask,
};
use ferry_core::{Command, Entry, FORMAT_LEVELS, Rejection, Reply, StateName, TaskView};
use ferry_types::{TaskId, Timestamp};

struct Test {
    checked: CheckedMachine,
    now_ms: u64,
    finished_tasks_max: u64,
}

impl Test {
    fn new() -> Self {
        Self { checked: CheckedMachine::default(), now_ms: 1_000, finished_tasks_max: 100 }
    }

    fn apply(&mut self, command: Command) -> Result<Reply, Rejection> {
        let limits = TableLimits {
            idempotency_keys_max: 10,
            finished_tasks_max: self.finished_tasks_max,
            events_max: 50,
            table_bytes_max: 0,
            memory_retention_ms: None,
        };
        let (at_ms, level) = (self.now_ms, *FORMAT_LEVELS.end());
        let proposals = vec![proposal(command, None)];
        let entry = Entry { at_ms, limits, proposals, node: 1, level, ..Entry::default() };
        self.checked.apply(entry).outcomes.remove(0).result
    }

    /// Returns the id of each task, and whether it existed.
    fn import(&mut self, is_workflow: bool, tasks: Vec<ImportedTask>) -> Result<Ids, Rejection> {
        let import = Command::Import(Import {
            copies: Vec::new(),
            tasks,
            is_workflow,
            create_queues: true,
            workflow_options: None,
        });
        let Reply::Enqueued(new) = self.apply(import)? else { panic!("unexpected reply") };
        Ok(new.ids().map(|(id, existed)| (id.get(), existed)).collect())
    }

    fn put_queue(&mut self, queue: &str, change: impl FnOnce(&mut QueueSettings)) {
        let mut settings = QueueSettings::standard();
        change(&mut settings);
        let put = PutQueue {
            queue: queue.into(),
            settings,
            expected: None,
            if_absent: false,
            delay: None,
            if_annotation: None,
            retroactive_ttl: false,
        };
        self.apply(Command::PutQueue(Box::new(put))).expect("the settings are valid");
    }

    fn enqueue(&mut self, queue: &str, count: usize) {
        self.apply(enqueue(queue, vec![NewTask::default(); count])).expect("the queue has room");
    }

    fn task(&self, id: u64) -> Option<TaskView> {
        self.checked.machine.task(TaskId::new(id))
    }

    fn state(&self, id: u64) -> StateName {
        self.task(id).expect("the task exists").state
    }

    fn dependencies(&self, id: u64) -> Vec<u64> {
        self.task(id).expect("the task exists").options.depends_on
    }

    fn identity(&self, id: u64) -> TaskIdentity {
        let enqueued_at_ms = self.task(id).map_or(0, |task| task.enqueued_at.as_millis());
        TaskIdentity { task: id, enqueued_at_ms }
    }

    fn next_id(&self) -> u64 {
        self.checked.machine.next_task().get()
    }

    /// Returns all tasks and the names of the queues.
    fn contents(&self) -> String {
        let tasks: Vec<_> = (1..self.next_id()).map(|id| self.task(id)).collect();
        let queues: Vec<_> = self.checked.machine.queue_names(None).collect();
        format!("{tasks:?} {queues:?}")
    }

    /// Runs all ready tasks of a queue, and returns their ids.
    fn work(&mut self, queue: &str) -> Vec<u64> {
        let leases = leases(&self.apply(Command::Dequeue(dequeue(&[queue], None))));
        self.apply(settle(&leases, &Action::Ack(Ack::default()))).expect("the leases are valid");
        leases.iter().map(|lease| lease.task).collect()
    }
}

type Ids = Vec<(u64, bool)>;

/// Returns a task whose original is in no cluster.
fn exported(queue: &str, after: &[u32]) -> ImportedTask {
    let (queue, after) = (queue.into(), after.to_vec());
    let task = WorkflowTask { task_ref: "r".into(), queue, after, ..WorkflowTask::default() };
    static NEXT: AtomicU64 = AtomicU64::new(1 << 32);
    let original = TaskIdentity { task: NEXT.fetch_add(1, Ordering::Relaxed), enqueued_at_ms: 1 };
    ImportedTask { task, original, ..ImportedTask::default() }
}

fn with(new: NewTask, mut imported: ImportedTask) -> ImportedTask {
    imported.task.task = new;
    imported
}

fn dead(imported: ImportedTask) -> ImportedTask {
    let dead = Some(DeadTask { attempt: 4, last_error: Some("timeout".into()) });
    ImportedTask { dead, ..imported }
}

#[test]
fn tasks_wait_for_earlier_ones_in_other_queues() {
    let mut test = Test::new();
    let tasks = vec![exported("a", &[]), exported("b", &[0]), exported("a", &[0, 1])];
    assert_eq!(test.import(false, tasks), Ok(vec![(1, false), (2, false), (3, false)]));
    assert_eq!(test.task(1).map(|task| task.workflow), Some(None));
    assert_eq!([test.work("a"), test.work("b"), test.work("a")], [[1], [2], [3]]);
}

#[test]
fn a_workflow_may_depend_on_later_tasks_but_not_in_a_cycle() {
    let mut test = Test::new();
    for cycle in [vec![exported("a", &[1]), exported("a", &[0])], vec![exported("a", &[0])]] {
        assert!(matches!(test.import(true, cycle), Err(Rejection::DependencyCycle(_))));
    }
    assert_eq!(test.contents(), "[] []");
    let tasks = vec![exported("a", &[2]), exported("a", &[]), exported("a", &[1])];
    test.import(true, tasks).expect("there is no cycle");
    assert!(test.task(1).is_some_and(|task| task.workflow.is_some()));
    assert_eq!([test.work("a"), test.work("a"), test.work("a")], [[2], [3], [1]]);
}

#[test]
fn only_an_original_that_is_still_in_its_queue_is_skipped() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        test.enqueue("a", 2);
        test.apply(Command::Cancel(Cancel { task: 2 })).expect("the task is ready");
        let of = |queue, original| ImportedTask { original, ..exported(queue, &[]) };
        let (kept, cancelled) = (test.identity(1), test.identity(2));
        let foreign = TaskIdentity { enqueued_at_ms: 999, ..kept };
        let tasks = vec![
            of("a", kept),
            of("a", cancelled),
            of("a", foreign),
            of("b", kept),
            exported("a", &[0, 1]),
        ];
        let ids = vec![(1, true), (2, true), (3, false), (4, false), (5, false)];
        assert_eq!(test.import(is_workflow, tasks), Ok(ids));
        assert_eq!(test.dependencies(5), [1, 2]);
        assert_eq!(test.import(is_workflow, vec![of("a", kept)]), Ok(vec![(1, true)]));
        assert_eq!((test.next_id(), test.work("a")), (6, vec![1, 3]));
    }
}

#[test]
fn a_copy_from_an_earlier_import_is_skipped_unless_a_purge_has_cancelled_it() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        let first = exported("a", &[]);
        assert_eq!(test.import(is_workflow, vec![first.clone()]), Ok(vec![(1, false)]));
        test.checked.restart();
        let wider = vec![first.clone(), exported("b", &[0])];
        assert_eq!(test.import(is_workflow, wider), Ok(vec![(1, true), (2, false)]));
        assert_eq!(test.dependencies(2), [1]);
        let (second, third) = (test.identity(2), test.next_id());
        let later = |after| task(|options| options.depends_on = vec![after]);
        test.apply(enqueue("b", [later(2), later(1)])).expect("the queue has room");
        test.apply(Command::Cancel(Cancel { task: third + 1 })).expect("the task is blocked");
        let all = [second, test.identity(third), test.identity(third + 1)];
        let purge = DeleteQueue { queue: "a".into(), force: true };
        test.apply(Command::DeleteQueue(purge)).expect("the queue exists");
        test.enqueue("c", 1);
        test.checked.restart();
        let all = all.map(|original| ImportedTask { original, ..exported("b", &[]) });
        let ids = vec![(6, false), (7, false), (4, true)];
        assert_eq!(test.import(is_workflow, all.into()), Ok(ids));
    }
}

#[test]
fn the_owner_of_a_unique_key_takes_the_place_of_a_task_and_is_not_changed() {
    for is_workflow in [false, true] {
        for on_conflict in [OnConflict::Reject, OnConflict::Return, OnConflict::Replace] {
            let mut test = Test::new();
            let keyed = task(|options| options.unique = unique(7, on_conflict));
            test.apply(enqueue("a", [keyed.clone()])).expect("the key is free");
            let twin = with(NewTask { priority: 9, ..keyed }, exported("a", &[]));
            let owner = test.task(1);
            let ids = test.import(is_workflow, vec![twin, exported("a", &[0])]);
            assert_eq!(ids, Ok(vec![(1, true), (2, false)]));
            assert_eq!((test.task(1), test.dependencies(2)), (owner, vec![1]));
        }
    }
}

#[test]
fn a_dead_task_keeps_its_attempts_and_holds_nothing_back() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        test.put_queue("a", |settings| settings.key_concurrency = Some(1));
        let held =
            task(|options| (options.key, options.locks) = (Some("k".into()), vec!["l".into()]));
        let anyway = task(|options| options.run_on_dependency_failure = true);
        let tasks = vec![
            exported("b", &[]),
            dead(with(held.clone(), exported("a", &[0]))),
            with(held, exported("a", &[])),
            exported("a", &[1]),
            with(anyway, exported("a", &[1])),
        ];
        test.import(is_workflow, tasks).expect("the import is valid");
        let view = test.task(2).expect("dead tasks are kept");
        assert_eq!((view.state, view.attempt), (StateName::Dead, 4));
        assert_eq!(view.last_error.as_deref(), Some("timeout"));
        assert_eq!(test.work("a"), [3, 5]);
        assert_eq!((test.state(4), test.work("b")), (StateName::Cancelled, vec![1]));
        assert_eq!(test.state(2), StateName::Dead);
    }
}

#[test]
fn a_queue_that_keeps_no_dead_tasks_removes_imported_ones() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        test.put_queue("a", |settings| settings.dead_retention_ms = Some(0));
        let tasks = vec![dead(exported("a", &[])), dead(exported("a", &[0])), exported("a", &[])];
        test.import(is_workflow, tasks).expect("the import is valid");
        test.now_ms += 1;
        assert_eq!((test.work("a"), test.task(1)), (vec![3], None));
    }
}

#[test]
fn missing_dependencies_and_invalid_positions_are_left_out() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        test.enqueue("a", 3);
        let new = task(|options| options.depends_on = vec![0, 1, 77, u64::MAX]);
        let mut imported = with(new, exported("a", &[1, u32::MAX]));
        let foreign = TaskIdentity { task: 3, enqueued_at_ms: 5 };
        imported.original_dependencies = vec![test.identity(2), foreign, test.identity(78)];
        assert_eq!(test.import(is_workflow, vec![imported]), Ok(vec![(4, false)]));
        assert_eq!(test.dependencies(4), [1, 2]);
        assert_eq!(test.import(is_workflow, Vec::new()), Ok(Vec::new()));
    }
}

#[test]
fn a_full_queue_rejects_the_whole_import() {
    for is_workflow in [false, true] {
        let mut test = Test::new();
        test.put_queue("a", |settings| settings.max_tasks = Some(2));
        test.enqueue("a", 1);
        let before = test.contents();
        let first = dead(exported("new", &[]));
        let tasks = vec![first, exported("new", &[0]), exported("a", &[]), exported("a", &[])];
        assert!(matches!(test.import(is_workflow, tasks), Err(Rejection::QueueFull(_))));
        assert_eq!(test.contents(), before);
    }
}

#[test]
fn the_time_of_the_last_backup_never_goes_back_or_into_the_future() {
    let mut test = Test::new();
    assert_eq!(test.checked.machine.last_backup(), None);
    for (taken_at_ms, expected) in [(500, 500), (400, 500), (600, 600), (u64::MAX, 1_000)] {
        test.apply(Command::RecordBackup(RecordBackup { taken_at_ms })).expect("always accepted");
        test.checked.restart();
        assert_eq!(test.checked.machine.last_backup(), Some(Timestamp::from_millis(expected)));
    }
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % end
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn queue(&mut self) -> String {
        format!("q{}", self.below(3))
    }

    /// Returns a recent id, or one of the next ids.
    fn id(&mut self, test: &Test) -> u64 {
        (test.next_id() + 2).saturating_sub(self.below(12))
    }

    fn task(&mut self, test: &Test) -> NewTask {
        let new = task(|options| {
            options.key = self.one_in(3).then(|| self.below(2).to_string());
            options.locks.extend(self.one_in(4).then(|| "lock".to_owned()));
            options.unique = unique(self.below(3), OnConflict::Replace).filter(|_| self.one_in(5));
            options.ttl_ms = self.one_in(6).then_some(15);
            options.depends_on.extend(self.one_in(4).then(|| self.id(test)));
            options.run_on_dependency_failure = self.one_in(3);
        });
        NewTask { delay_ms: if self.one_in(5) { 10 } else { 0 }, ..new }
    }

    fn imported(&mut self, test: &Test) -> ImportedTask {
        let after: Vec<u32> = (0..7).filter(|_| self.one_in(8)).collect();
        let mut imported = with(self.task(test), exported(&self.queue(), &after));
        imported.original = test.identity(self.id(test));
        imported.original_dependencies.extend(self.one_in(4).then(|| test.identity(self.id(test))));
        if self.one_in(4) { dead(imported) } else { imported }
    }
}

/// Applies a random import, and checks its reply. Returns true if it was accepted.
fn import_at_random(test: &mut Test, random: &mut Random) -> bool {
    // Lets deadlines pass first, so that only the import changes the state.
    test.apply(Command::RecordBackup(RecordBackup::default())).expect("always accepted");
    let tasks: Vec<_> = (0..=random.below(6)).map(|_| random.imported(test)).collect();
    let (before, first) = (test.contents(), test.next_id());
    let Ok(ids) = test.import(random.one_in(2), tasks.clone()) else {
        assert_eq!(test.contents(), before, "a rejected import has changed the state");
        return false;
    };
    assert_eq!(ids.len(), tasks.len());
    let added = ids.iter().filter(|(_, existed)| !existed).map(|(id, _)| *id);
    assert!(added.eq(first..test.next_id()), "{ids:?}");
    for ((id, existed), imported) in ids.into_iter().zip(tasks) {
        let Some(view) = test.task(id) else { continue };
        assert_eq!(view.queue.as_str(), imported.task.queue);
        let has_ended = matches!(view.state, StateName::Dead | StateName::Cancelled);
        assert!(existed || has_ended || imported.dead.is_none(), "{view:?}");
    }
    true
}

#[test]
fn random_imports_keep_the_invariants() {
    let mut accepted = Vec::new();
    for seed in 0..300 {
        println!("seed {seed}");
        let (mut test, mut random) = (Test::new(), Random(seed));
        test.finished_tasks_max = [2, 100][usize::from(random.one_in(2))];
        for _ in 0..30 {
            test.now_ms += random.below(5);
            let queue = random.queue();
            match random.below(11) {
                0 => drop(test.apply(enqueue(&queue, [random.task(&test)]))),
                1 => drop(test.work(&queue)),
                2 => drop(
                    test.apply(Command::Dequeue(Dequeue { max: 1, ..dequeue(&[queue], None) })),
                ),
                3 => drop(test.apply(Command::Cancel(Cancel { task: random.id(&test) }))),
                4 => drop(test.apply(Command::DeleteQueue(DeleteQueue { queue, force: true }))),
                5 => test.put_queue(&queue, |settings| {
                    settings.max_tasks = random.one_in(2).then_some(4);
                    settings.dead_retention_ms = random.one_in(2).then_some(0);
                    settings.result_retention_ms = random.below(2) * 1_000;
                    settings.key_concurrency = random.one_in(2).then_some(1);
                    settings.fair = random.one_in(2);
                }),
                _ => accepted.push(import_at_random(&mut test, &mut random)),
            }
        }
    }
    let rejected = accepted.iter().filter(|is_accepted| !**is_accepted).count();
    assert!(rejected > 100 && rejected < accepted.len() / 2, "{rejected} of {}", accepted.len());
}
