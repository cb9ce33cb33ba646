//! Applies random histories to the state machine and to a simple reference implementation, and
//! compares the results.
//!
//! `PROPTEST_CASES` sets the number of histories, and `FERRY_SEED` chooses others. A failure prints
//! the smallest failing history and saves its seed in `model.failures`, which is replayed first from
//! then on. Add a script for each bug found this way.

mod checked_machine;
#[allow(dead_code, reason = "other tests use the rest")]
mod commands;
mod laws;
mod numbered_keys;
mod reference;
mod steps;

use std::collections::BTreeMap;

use checked_machine::CheckedMachine;
use ferry_core::command::TaskFilter;
use ferry_core::rejection::DependencyCycle;
use ferry_core::row::ApiKeyRow;
use ferry_core::{
    ApiKeyView, Applied, Availability, Direction, Effect, Machine, Outcome, Rejection, Reply,
    ScanStep, StateName, WorkerView,
};
use ferry_types::{LeaseId, LeaseToken, TaskId, Timestamp, WorkflowId};
use proptest::prelude::*;
use proptest::test_runner::{FileFailurePersistence, RngSeed};
use reference::workers::{Requester, WorkerState};
use reference::{Reference, Task};
use steps::api_keys::DIGESTS;
use steps::progress::Progress;
use steps::{Step, step};

/// Maximum number of steps in a history. The average is half of it, because the minimum is 0:
/// proptest shortens failing histories and needs to try short ones.
const STEPS_MAX: usize = 400;

fn config() -> ProptestConfig {
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    let seed = std::env::var("FERRY_SEED").ok().and_then(|seed| seed.parse().ok());
    ProptestConfig {
        rng_seed: RngSeed::Fixed(seed.unwrap_or(0)),
        cases: cases.unwrap_or(40),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("failures"))),
        max_shrink_iters: 20_000,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn state_machine_matches_the_reference(history in prop::collection::vec(step(), 0..=STEPS_MAX)) {
        run(&history);
    }
}

fn run(history: &[Step]) {
    let mut checked = CheckedMachine::default();
    let mut reference = Reference::default();
    let (mut clock, mut progress) = (0_u64, Progress::default());
    for (step, index) in history.iter().zip(1..) {
        if step.restart {
            checked.restart();
        }
        clock = clock.saturating_add_signed(step.clock);
        progress.tasks = checked.machine.next_task().get() - 1;
        progress.schedules = reference.schedule_views();
        let entry = step.entry(clock, &progress);
        let idle_queues = idle_queues(&reference);
        let expected = reference.apply(index, &entry);
        let applied = checked.apply(entry);
        assert_eq!(without_random_backoffs(&applied.outcomes), without_random_backoffs(&expected));
        progress.record(&applied, &step.registered_workers());
        adopt_random_backoffs(&mut reference, &checked.machine);
        assert_same(&checked, &reference, &applied);
        assert_woken(&checked.machine, &reference, &idle_queues, &applied);
    }
}

/// Returns the queues without an available task. Dequeues from them would wait, with no time to ask again.
fn idle_queues(reference: &Reference) -> Vec<String> {
    let names = reference.queues.keys();
    names.filter(|name| reference.next(name, Requester::AnyWorker) == Err(None)).cloned().collect()
}

/// Checks that enough waiting dequeues are woken. Queues with rate limits are excluded, because in
/// these queues each woken dequeue wakes the next one.
fn assert_woken(
    machine: &Machine,
    reference: &Reference,
    idle_queues: &[String],
    applied: &Applied,
) {
    for name in idle_queues.iter().filter(|name| !machine.may_be_rate_limited(name)) {
        let is_of_queue = |effect: &&Effect| matches!(effect, Effect::TasksAvailable { queue, .. } if queue.as_str() == *name);
        let woken = match applied.effects.iter().find(is_of_queue) {
            Some(Effect::TasksAvailable { tasks, .. }) => *tasks,
            _ => 0,
        };
        let available = reference.count_available_keys(name) as u64;
        assert!(
            woken >= available,
            "{available} tasks of {name} are available, but only {woken} dequeues are woken"
        );
    }
}

/// Removes random backoffs, which are compared separately.
fn without_random_backoffs(outcomes: &[Outcome]) -> Vec<Outcome> {
    let mut outcomes = outcomes.to_vec();
    for outcome in &mut outcomes {
        // The reference does not know which of several cycles is reported.
        if let Err(Rejection::DependencyCycle(cycle)) = &mut outcome.result {
            *cycle = DependencyCycle::default();
        }
        let row = match &mut outcome.result {
            Ok(Reply::TaskChanged(changed)) => Some(&mut changed.row),
            // An enqueue can return an existing task whose lease expired in the same entry.
            Ok(Reply::Enqueued(it)) => it.existing.first_mut().and_then(|it| it.row.as_deref_mut()),
            _ => None,
        };
        if let Some(row) = row {
            row.run_at_ms = None;
            // A repeated reply has only the place of a long error.
            row.last_error.take_if(|error| outcome.replayed && error.len() > 32);
        }
    }
    outcomes
}

/// Copies the random backoffs of the state machine if they are within the jitter.
fn adopt_random_backoffs(reference: &mut Reference, machine: &Machine) {
    for task in reference.tasks.iter_mut().filter(|task| task.jitter > 0) {
        let jitter = std::mem::take(&mut task.jitter);
        let drawn = machine.task_row(TaskId::new(task.row.id)).and_then(|row| row.run_at_ms);
        let (Some(drawn), Some(expected)) = (drawn, task.row.run_at_ms) else { continue };
        assert!(
            drawn.abs_diff(expected) <= jitter,
            "{drawn} differs from {expected} by more than {jitter}"
        );
        task.row.run_at_ms = Some(drawn);
    }
}

fn assert_same(checked: &CheckedMachine, reference: &Reference, applied: &Applied) {
    let machine = &checked.machine;
    assert_events(checked, reference);
    assert_eq!(machine.now().as_millis(), reference.now);
    // All deadlines in the past are equivalent.
    let not_past = |at: Option<u64>| at.map(|at| at.max(reference.now));
    let next = machine.next_deadline().map(Timestamp::as_millis);
    assert_eq!(not_past(next), not_past(reference.next_deadline()));
    assert_tasks(checked, reference);
    let failures =
        machine.failures(None, usize::MAX, |_| true, Default::default()).into_iter().map(|view| {
            let key = (view.queue.to_string(), view.task_type.unwrap_or_default(), view.error);
            (
                key,
                (
                    view.count,
                    view.first_at.as_millis(),
                    view.last_at.as_millis(),
                    view.last_task.get(),
                ),
            )
        });
    assert_eq!(failures.collect::<BTreeMap<_, _>>(), reference.failures);

    let mut woken = BTreeMap::new();
    for effect in &applied.effects {
        if let Effect::TasksAvailable { queue, tasks } = effect {
            woken.insert(queue.to_string(), *tasks);
        }
    }
    assert_eq!(machine.queues(None, usize::MAX).len(), reference.queues.len());
    for (name, queue) in &reference.queues {
        let view = machine.queue(name).expect("the state machine has all queues of the reference");
        assert_eq!(view.settings, queue.settings);
        assert_eq!(view.counts, reference.counts(name));
        assert_eq!(view.bytes, reference.bytes(name));
        let available = reference.available(name);
        let offer = |requester| match reference.next_of(&available, name, requester) {
            _ if !reference.has_capacity_for(requester) => Availability::Unavailable,
            Ok(_) => Availability::Available,
            Err(Some(at)) => Availability::NotBefore(Timestamp::from_millis(at)),
            Err(None) => Availability::Unavailable,
        };
        for worker in [None, Some("w1"), Some("w2")] {
            let offer = offer(reference.requester(worker));
            assert_eq!(
                machine.availability(name, worker),
                Some(offer),
                "availability in {name} for {worker:?}"
            );
        }
        let any_worker = offer(Requester::AnyWorker);
        assert_candidates(machine, reference, name, &available);
        assert_eq!(
            machine.availability_to_any_worker(name),
            Some(any_worker),
            "availability in {name} for any worker"
        );
        let woken = woken.remove(name).unwrap_or(0);
        let is_available_to_any = any_worker != Availability::Unavailable;
        assert!(
            woken >= reference.woken(name) || !is_available_to_any,
            "too few dequeues woken in {name}"
        );
    }
    assert_eq!(woken, BTreeMap::new());
    let workflows = (1..machine.next_task().get())
        .filter_map(|first| Some((first, machine.workflow(WorkflowId::new(TaskId::new(first)))?)));
    assert_eq!(workflows.collect::<BTreeMap<_, _>>(), reference.views());
    let limits = machine.limits(None, usize::MAX).into_iter();
    let limits: Vec<_> = limits.map(|limit| (limit.name.to_string(), limit.leased)).collect();
    assert_eq!(limits, reference.limit_usage());
    assert_eq!(machine.schedules(None, usize::MAX), reference.schedule_views());
    for name in reference.schedule_views().iter().map(|view| view.name.as_str()) {
        assert_eq!(machine.schedule_runs(name), reference.schedule_runs(name));
    }
    assert_dependency_outcomes(machine, reference);
    assert_workers(machine, reference);
    assert_api_keys(machine, reference);
    assert!(checked.audit().eq(&reference.audit), "the audit logs differ");
}

fn assert_api_keys(machine: &Machine, reference: &Reference) {
    let row = |view: ApiKeyView<'_>| ApiKeyRow {
        api_key: view.name.into(),
        settings: view.settings.clone(),
    };
    let api_keys: Vec<_> = machine.api_keys(None, usize::MAX).into_iter().map(row).collect();
    assert_eq!(api_keys, reference.api_keys());
    for digest in &DIGESTS {
        let owner = machine.api_key_with_secret(digest).map(|view| view.name);
        assert_eq!(owner, reference.api_key_with_secret(digest));
    }
}

/// Compares the candidates for assignment with the tasks that can be dequeued one after the other.
/// With locks or named limits the two may differ, so only the first task and basic rules are
/// checked.
fn assert_candidates(
    machine: &Machine,
    reference: &Reference,
    name: &str,
    available: &[(u64, &Task)],
) {
    let mut seen = Vec::new();
    let more_at = machine.scan_candidates(name, machine.now(), |task| {
        seen.push(task.id.get());
        ScanStep::Assigned
    });
    if reference.queues[name].settings.assign.is_none() {
        return assert_eq!((seen, more_at), (Vec::new(), None));
    }
    let now = available.iter().filter(|(at, _)| *at <= reference.now).map(|(_, task)| *task);
    let now: Vec<&Task> = now.collect();
    let ready =
        reference.tasks.iter().filter(|task| task.queue == name && task.is(StateName::Ready));
    // A worker may have returned the task after the end of its time to live.
    let is_late = |task: &Task| task.row.ttl_ends_at_ms.is_some_and(|end| end <= reference.now);
    let is_plain = |task: &Task| {
        !is_late(task) && task.row.options.locks.is_empty() && reference.has_no_limit(task)
    };
    if ready.clone().all(is_plain) {
        assert_eq!(seen, reference.dispatch_order(name), "candidates of {name}");
    } else if !now.iter().any(|task| is_late(task)) {
        let first = reference.next_of(available, name, Requester::AnyWorker).ok();
        assert_eq!(seen.first().copied(), first);
    }
    if now.is_empty() {
        let next = reference.next_of(available, name, Requester::AnyWorker);
        let at = next.err().flatten().map(Timestamp::from_millis);
        assert_eq!(more_at, at);
        // Unless a task expires or its lock is reserved, it is ready when the rate limit allows it.
        let stays = |it: &Task| it.row.ttl_ends_at_ms.is_none() && it.row.options.locks.is_empty();
        if let Some(at) = at.filter(|_| available.iter().all(|(_, task)| stays(task))) {
            let mut found = false;
            machine.scan_candidates(name, at, |_| {
                found = true;
                ScanStep::Stop
            });
            assert!(found, "{name} has no candidates at {at}");
        }
    }
    // Each candidate is ready and unexpired, and is available now or follows another task with its
    // key.
    for (position, id) in seen.iter().enumerate() {
        let task = ready.clone().find(|task| task.row.id == *id).expect("candidates are ready");
        let is_of_key = |id: &u64| {
            let other = reference.tasks.iter().find(|task| task.row.id == *id);
            task.row.options.key.is_some()
                && other.is_some_and(|other| other.row.options.key == task.row.options.key)
        };
        let is_available = now.iter().any(|other| other.row.id == *id);
        assert!(
            is_available || seen[..position].iter().any(is_of_key),
            "t{id} is not available, but a candidate: {seen:?}"
        );
        assert!(
            !is_late(task) && !seen[..position].contains(id),
            "t{id} is late or listed twice: {seen:?}"
        );
    }
}

/// Compares the state, leases and used resources of each worker.
fn assert_workers(machine: &Machine, reference: &Reference) {
    let view = |worker: WorkerView<'_>| WorkerState {
        name: worker.name.into(),
        session: worker.session,
        settings: worker.settings.clone(),
        draining: worker.draining,
        owner: worker.owner.into(),
        used: worker.used.clone(),
        held: worker.held.iter().map(|id| id.get()).collect(),
    };
    let workers: Vec<_> = machine.workers(None).map(view).collect();
    assert_eq!(workers, reference.worker_states());
}

/// Compares events by task, because the reference has no order for tasks with the same deadline.
fn assert_events(checked: &CheckedMachine, reference: &Reference) {
    let Some(row) = checked.events().find(|row| row.index == reference.index) else { return };
    let (mut events, mut expected) = (row.events.clone(), reference.events.clone());
    events.sort_by_key(|event| event.task);
    expected.sort_by_key(|event| event.task);
    assert_eq!(events, expected);
}

fn assert_tasks(checked: &CheckedMachine, reference: &Reference) {
    let tasks = list_all_tasks(&checked.machine);
    let expected: Vec<_> = reference.tasks.iter().filter(|task| !task.is_queue_deleted()).collect();
    assert_eq!(tasks.len(), expected.len());
    for (view, task) in tasks.iter().zip(expected) {
        assert_eq!(view.queue.as_str(), task.queue);
        assert_eq!(checked.task_row(view.id).as_ref(), Some(&task.row));
        let history = checked.history(TaskId::new(task.row.id));
        assert_eq!(history.as_ref(), Some(&task.history));
        let result = checked.result(TaskId::new(task.row.id));
        assert_eq!(result.cloned().unwrap_or_default(), task.result);
        assert_eq!(checked.report(TaskId::new(task.row.id)), task.report.as_ref());
    }
}

/// Lists all tasks page by page.
fn list_all_tasks(machine: &Machine) -> Vec<ferry_core::TaskView> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let (page, next) = machine
            .tasks(&TaskFilter::default(), Direction::Ascending, after, 7, |_| true)
            .expect("without a queue, the filter is never rejected");
        all.extend(page);
        match next {
            Some(_) => after = next,
            None => return all,
        }
    }
}

fn assert_dependency_outcomes(machine: &Machine, reference: &Reference) {
    let is_leased = |task: &&Task| {
        let is_live = task.row.expires_at_ms > Some(reference.now);
        task.is(StateName::Leased) && is_live && !task.is_queue_deleted()
    };
    for task in reference.tasks.iter().filter(is_leased) {
        let token = LeaseToken::new(task.row.token.expect("a leased task has a token"));
        let lease = LeaseId { task: TaskId::new(task.row.id), token };
        let (mut found, mut after) = (Vec::new(), None);
        let page =
            |after| machine.dependency_outcomes(lease, after, 1).expect("the lease is valid");
        while let Some(outcome) = page(after).pop() {
            found.push((outcome.id.get(), outcome.state));
            after = Some(outcome.id);
        }
        assert_eq!(found, reference.readable_dependencies(task));
    }
}
