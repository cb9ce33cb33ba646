use std::cmp::Reverse;
use std::collections::BTreeSet;

use ferry_core::command::{AssignPolicy, Assignment, Session};
use ferry_core::{Machine, ReadyTask, ScanStep, WorkerView};
use ferry_scheduler::{Amounts, Paces, Policy, Round, Task};
use ferry_types::limits::DEQUEUE_BYTES_MAX;
use ferry_types::{Permission, QueueName, Timestamp};

use super::Streams;
use super::projected_capacity::{PendingChanges, ProjectedCapacity};

/// The label of a worker that has registered with sealing keys.
pub(crate) const SEALING_LABEL: &str = "ferry.sealing";

/// Maximum number of assignments in a proposal. There are fewer if their payloads reach
/// [`DEQUEUE_BYTES_MAX`].
const BATCH_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct AssignmentPlan {
    pub(super) assignments: Vec<Assignment>,
    /// Time at which a rate limit allows further assignments.
    pub(super) next_at: Option<Timestamp>,
}

impl AssignmentPlan {
    /// Moves `next_at` to `at` if that is earlier.
    fn plan_again_at(&mut self, at: Option<Timestamp>) {
        self.next_at = [self.next_at, at].into_iter().flatten().min();
    }
}

/// Chooses a worker with a stream for each ready task, as long as there is capacity.
///
/// `now` is the time of the assignment. The `pending` changes are treated as applied. The cost
/// grows with the number of workers that have free slots or the number of streams, whichever is
/// lower, and with the number of queues that have tasks for them.
pub(super) fn plan_assignments(
    machine: &Machine,
    now: Timestamp,
    streams: &Streams,
    pending: &PendingChanges,
    durations: &Paces,
) -> AssignmentPlan {
    let mut plan = AssignmentPlan::default();
    let capacity = ProjectedCapacity::new(machine, pending);
    let mut views = workers_with_free_slots(machine, streams, &capacity);
    let served: BTreeSet<&str> =
        views.iter().flat_map(|view| &view.settings.queues).map(String::as_str).collect();
    let queues = queues_with_tasks(machine, now, &served, &mut plan);
    if queues.is_empty() {
        return plan;
    }
    if queues.iter().any(|(_, policy)| matches!(policy, Policy::Spread(_))) {
        // This policy counts the tasks of all workers with the same label, including full ones.
        views = connected_workers(machine, streams);
    }
    let waiting: BTreeSet<&str> = queues.iter().map(|(queue, _)| queue.as_str()).collect();
    views.retain(|view| view.settings.queues.iter().any(|queue| waiting.contains(queue.as_str())));
    let workers = views.iter().map(|view| {
        let mut worker = capacity.worker(view);
        worker.queues.retain(|queue| may_consume(machine, now, view, queue));
        worker
    });
    let workers = workers.collect();
    let mut round = Round::new(workers, durations);
    let mut bytes = 0;
    for (queue, policy) in queues {
        let assign = |ready: ReadyTask<'_>| {
            let is_batch_full = plan.assignments.len() >= BATCH_MAX || bytes >= DEQUEUE_BYTES_MAX;
            if is_batch_full || round.is_full() {
                return ScanStep::Stop;
            }
            if pending.assigned.contains_key(&ready.id) {
                return ScanStep::Assigned;
            }
            let task = task(queue, &policy, &ready);
            let position = match ready.lot {
                // The policy would choose the worker that has declined it again.
                Some(lot) => round.assign_by_lot(&task, lot),
                None => round.assign(&task),
            };
            let Some(position) = position else { return ScanStep::NoWorker };
            let WorkerView { name, session, .. } = views[position];
            let to = Session { worker: name.to_owned(), session };
            bytes += ready.payload_bytes;
            plan.assignments.push(Assignment { task: ready.id.get(), to });
            ScanStep::Assigned
        };
        let rate_limited_until = machine.scan_candidates(queue.as_str(), now, assign);
        plan.plan_again_at(rate_limited_until);
    }
    plan
}

/// Returns true if a worker can open the tasks of a queue, and its API key still has `consume` for it.
pub(super) fn may_consume(
    machine: &Machine,
    now: Timestamp,
    worker: &WorkerView<'_>,
    queue: &str,
) -> bool {
    if machine.is_sealed(queue) && !worker.settings.labels.contains_key(SEALING_LABEL) {
        return false;
    } else if worker.owner.is_empty() {
        return true;
    }
    let api_key = machine.api_key(worker.owner).filter(|api_key| !api_key.has_expired(now));
    api_key.is_some_and(|api_key| api_key.allows(Permission::Consume, Some(queue)))
}

fn workers_with_free_slots<'a>(
    machine: &'a Machine,
    streams: &Streams,
    capacity: &ProjectedCapacity<'a>,
) -> Vec<WorkerView<'a>> {
    let with_slots = machine.available_workers();
    let mut views: Vec<_> = if with_slots.len() <= streams.len() {
        let views = with_slots.chain(capacity.workers_with_new_slots());
        views.filter(|view| streams.is_open(view.name)).collect()
    } else {
        connected_workers(machine, streams)
    };
    views.retain(|view| capacity.free_slots(view) > 0);
    views
}

/// Returns the workers with a stream, excluding those that are draining.
fn connected_workers<'a>(machine: &'a Machine, streams: &Streams) -> Vec<WorkerView<'a>> {
    let names = streams.workers().into_iter();
    names.filter_map(|name| machine.worker(&name)).filter(|view| !view.draining).collect()
}

/// Returns the `served` queues that have a task to assign, most urgent task first.
fn queues_with_tasks<'a>(
    machine: &'a Machine,
    now: Timestamp,
    served: &BTreeSet<&str>,
    plan: &mut AssignmentPlan,
) -> Vec<(&'a QueueName, Policy)> {
    let mut queues = Vec::new();
    let assigning = machine.assigning_queues();
    for (queue, policy) in assigning.filter(|(queue, _)| served.contains(queue.as_str())) {
        match machine.next_assignable(queue.as_str(), now) {
            Ok((priority, id)) => {
                queues.push(((Reverse(priority), id), queue, self::policy(policy)));
            }
            Err(rate_limited_until) => plan.plan_again_at(rate_limited_until),
        }
    }
    queues.sort_by_key(|(urgency, ..)| *urgency);
    queues.into_iter().map(|(_, queue, policy)| (queue, policy)).collect()
}

fn policy(policy: &AssignPolicy) -> Policy {
    match policy {
        AssignPolicy::LeastLoaded(_) => Policy::LeastLoaded,
        AssignPolicy::BestFit(_) => Policy::BestFit,
        AssignPolicy::Spread(label) => Policy::Spread(label.clone()),
    }
}

fn task(queue: &QueueName, policy: &Policy, ready: &ReadyTask<'_>) -> Task {
    Task {
        queue: queue.as_str().to_owned(),
        policy: policy.clone(),
        resources: Amounts(ready.resources.cloned().unwrap_or_default()),
        selector: ready.selector.cloned().unwrap_or_default(),
        kind: ready.task_type.map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use ferry_core::command::{
        ApiKeySettings, Assign, BestFit, Command, Enqueue, Entry, LeastLoaded, NewTask, Proposal,
        PutApiKey, PutQueue, PutWorker, QueueSettings, WorkerSettings,
    };
    use ferry_types::{LeaseId, LeaseToken, LogIndex};

    use super::*;

    fn apply(machine: &mut Machine, command: Command) {
        let proposals = vec![Proposal::from(command)];
        let entry = Entry { proposals, ..Entry::default() };
        let applied = machine.apply(LogIndex::new(1), entry);
        assert!(applied.outcomes.iter().all(|outcome| outcome.result.is_ok()));
    }

    fn queue(machine: &mut Machine, name: &str, policy: AssignPolicy, tasks: usize) {
        let settings = QueueSettings { assign: Some(policy), ..QueueSettings::standard() };
        let put = PutQueue {
            queue: name.into(),
            settings,
            expected: None,
            if_absent: false,
            delay: None,
            if_annotation: None,
            retroactive_ttl: false,
        };
        apply(machine, Command::PutQueue(Box::new(put)));
        let tasks = vec![NewTask::default(); tasks];
        let enqueue =
            Enqueue { queue: name.into(), tasks, create_queue: false, if_annotation: None };
        apply(machine, Command::Enqueue(enqueue));
    }

    fn worker(machine: &mut Machine, name: &str, slots: u32, zone: &str) {
        let labels = [("zone".to_owned(), zone.to_owned())].into();
        let queues = vec!["mail".to_owned()];
        let settings = WorkerSettings {
            queues,
            slots,
            labels,
            session_ms: 10_000,
            ..WorkerSettings::default()
        };
        apply(
            machine,
            Command::PutWorker(Box::new(PutWorker {
                worker: name.into(),
                settings,
                owner: String::new(),
            })),
        );
    }

    fn plan(machine: &Machine, streams: &Streams, pending: &PendingChanges) -> Vec<Assignment> {
        let durations = Paces::default();
        plan_assignments(machine, machine.now(), streams, pending, &durations).assignments
    }

    fn planned_workers(
        machine: &Machine,
        streams: &Streams,
        pending: &PendingChanges,
    ) -> Vec<String> {
        plan(machine, streams, pending).into_iter().map(|item| item.to.worker).collect()
    }

    fn chosen(machine: &Machine, streams: &Streams) -> Vec<String> {
        planned_workers(machine, streams, &PendingChanges::default())
    }

    #[test]
    fn only_connected_workers_with_free_slots_get_tasks() {
        let mut machine = Machine::default();
        queue(&mut machine, "mail", AssignPolicy::BestFit(BestFit {}), 9);
        queue(&mut machine, "unserved", AssignPolicy::BestFit(BestFit {}), 9);
        for name in ["a", "b", "c"] {
            worker(&mut machine, name, 2, "z");
        }
        let streams = Streams::default();
        assert!(chosen(&machine, &streams).is_empty());
        let _b = streams.open("b");
        assert_eq!(
            chosen(&machine, &streams),
            ["b", "b"],
            "workers without a stream must not get tasks"
        );
        let _a = streams.open("a");
        let assign = plan(&machine, &streams, &PendingChanges::default());
        assert_eq!(assign.len(), 4);
        apply(&mut machine, Command::Assign(Assign { items: assign }));
        assert!(chosen(&machine, &streams).is_empty());
        let _others = ["c", "unknown"].map(|name| streams.open(name));
        assert_eq!(
            chosen(&machine, &streams),
            ["c", "c"],
            "workers without a free slot must not get tasks"
        );
    }

    #[test]
    fn a_worker_gets_only_tasks_that_its_api_key_can_consume() {
        let mut machine = Machine::default();
        queue(&mut machine, "mail", AssignPolicy::BestFit(BestFit {}), 9);
        let settings =
            WorkerSettings { queues: vec!["mail".to_owned()], slots: 1, ..Default::default() };
        let put = PutWorker { worker: "a".into(), settings, owner: "key".into() };
        apply(&mut machine, Command::PutWorker(Box::new(put)));
        let streams = Streams::default();
        let _a = streams.open("a");
        assert!(chosen(&machine, &streams).is_empty(), "there is no such API key");
        for (consume, tasks) in [("mail", 1), ("other", 0), ("*", 1)] {
            let settings = ApiKeySettings { consume: vec![consume.into()], ..Default::default() };
            let put = PutApiKey { api_key: "key".into(), settings };
            apply(&mut machine, Command::PutApiKey(Box::new(put)));
            assert_eq!(chosen(&machine, &streams).len(), tasks, "{consume}");
        }
    }

    #[test]
    fn the_slot_of_a_lease_that_is_being_settled_is_free() {
        let mut machine = Machine::default();
        queue(&mut machine, "mail", AssignPolicy::BestFit(BestFit {}), 9);
        worker(&mut machine, "a", 2, "z");
        worker(&mut machine, "b", 1, "z");
        let streams = Streams::default();
        let _streams = ["a", "b"].map(|name| streams.open(name));
        let assign = plan(&machine, &streams, &PendingChanges::default());
        apply(&mut machine, Command::Assign(Assign { items: assign }));
        assert!(chosen(&machine, &streams).is_empty(), "full workers must not get tasks");
        let held = machine.worker("a").expect("the worker is registered").held;
        let lease = held.first().and_then(|id| machine.task(*id)).expect("the worker has tasks");
        let token = lease.lease.as_ref().expect("the task is leased").id.token;
        let ending = |token| {
            let lease = LeaseId { task: lease.id, token };
            PendingChanges { ending_leases: BTreeSet::from([lease]), ..PendingChanges::default() }
        };
        assert_eq!(planned_workers(&machine, &streams, &ending(token)), ["a"]);
        let another = LeaseToken::new(token.get() + 100);
        let workers = planned_workers(&machine, &streams, &ending(another));
        assert!(workers.is_empty(), "settling a different lease must not free this slot");
        let pending = ending(token);
        worker(&mut machine, "a", 1, "z");
        assert_eq!(machine.worker("a").map(|it| it.held.len()), Some(2));
        let workers = planned_workers(&machine, &streams, &pending);
        assert!(
            workers.is_empty(),
            "the other lease fills the only slot that is left: {workers:?}"
        );
    }

    #[test]
    fn pending_assignments_take_their_task_and_slot() {
        let mut machine = Machine::default();
        queue(&mut machine, "mail", AssignPolicy::LeastLoaded(LeastLoaded {}), 3);
        worker(&mut machine, "a", 2, "z");
        worker(&mut machine, "b", 2, "z");
        let streams = Streams::default();
        let _streams = ["a", "b"].map(|name| streams.open(name));
        let choose = |machine: &Machine, pending: &[Assignment]| {
            let pending = PendingChanges::new(BTreeSet::new(), pending.iter());
            plan(machine, &streams, &pending)
        };
        let all = choose(&machine, &[]);
        let to = |item: &Assignment| item.to.worker.clone();
        assert_eq!(all.iter().map(to).collect::<Vec<_>>(), ["a", "b", "a"]);
        let rest = choose(&machine, &all[1..]);
        assert_eq!((rest.len(), rest[0].task), (1, all[0].task));
        assert_eq!(rest[0].to.worker, "a", "pending tasks must count towards the load");
        assert!(choose(&machine, &all).is_empty());
        // Applied assignments are not counted twice.
        apply(&mut machine, Command::Assign(Assign { items: all[..2].to_vec() }));
        assert_eq!(choose(&machine, &all[..2]).len(), 1);
    }

    #[test]
    fn full_workers_count_when_tasks_are_spread() {
        let mut machine = Machine::default();
        queue(&mut machine, "mail", AssignPolicy::Spread("zone".into()), 4);
        worker(&mut machine, "full", 3, "one");
        let streams = Streams::default();
        let _full = streams.open("full");
        let assign = plan(&machine, &streams, &PendingChanges::default());
        apply(&mut machine, Command::Assign(Assign { items: assign }));
        worker(&mut machine, "idle", 2, "one");
        worker(&mut machine, "other", 5, "two");
        let _others = ["idle", "other"].map(|name| streams.open(name));
        assert_eq!(chosen(&machine, &streams), ["other"]);
    }
}
