use super::*;

const SMALL: Cost = Cost { bytes: 10, tasks: 1, borrower: Borrower::Parent { ancestors: 0 } };

/// Three voters with a minimum of 800 bytes.
fn budget(free: &[u64]) -> Budget {
    let node = |(id, &free_bytes): (u64, &u64)| {
        let disk = Some(Shortage { free_bytes, free_min_bytes: 800, ..Shortage::default() });
        (
            NodeId::new(id),
            Space { disk, shortage: disk.filter(|_| free_bytes < 800), ..Space::default() },
        )
    };
    let mut budget = Budget::default();
    budget.update((1..).zip(free).map(node).collect(), 3, 0);
    budget
}

#[test]
fn a_burst_between_two_measurements_leaves_the_reserve() {
    let mut budget = budget(&[9_000, 900, 9_000]);
    let mut admitted = |demand| (0..100).filter(|_| budget.admit(demand, SMALL).is_ok()).count();
    assert_eq!([Demand::Tasks, Demand::Results, Demand::Nothing].map(&mut admitted), [10, 13, 100]);
}

/// One voter with a minimum of 800 KiB of memory.
fn memory(free_kib: u64, unused_kib: u64) -> Budget {
    let resource = Resource::Memory.into();
    let memory = Some(Shortage { resource, free_bytes: free_kib << 10, free_min_bytes: 800 << 10 });
    let space = Space { memory, unused_memory_bytes: unused_kib << 10, ..Space::default() };
    let mut budget = Budget::default();
    budget.update(vec![(NodeId::new(1), space)], 1, 0);
    budget
}

#[test]
fn a_burst_of_tasks_leaves_memory_for_children_and_stops_no_other_work() {
    let mut budget = memory(900, 9_000);
    let mut admitted = |demand| (0..999).filter(|_| budget.admit(demand, SMALL).is_ok()).count();
    let demands = [Demand::Tasks, Demand::FollowUp, Demand::Results, Demand::Change];
    assert_eq!(demands.map(&mut admitted), [300, 200, 999, 999]);
    assert_eq!(budget.pause_of_leases(), None);
}

#[test]
fn each_generation_of_children_leaves_memory_to_the_next() {
    let (mut budget, mut load) = (memory(0, 900_000), Load::default());
    budget.nodes[0].1.memory.as_mut().expect("it is measured").free_min_bytes = 128 << 20;
    budget.update_load(load, None, true);
    for ancestors in 0..=RoomWait::ANCESTORS_MAX {
        let before = load.tasks;
        while budget.may_borrow(Cost { borrower: Borrower::Parent { ancestors }, ..SMALL }) {
            load.tasks += 1;
            budget.update_load(load, None, true);
        }
        assert!(load.tasks > before, "generation {ancestors} has no room");
    }
    assert!(load.tasks <= 32 << 10);
}

#[test]
fn borrowed_memory_counts_until_its_tasks_have_finished() {
    let mut budget = memory(0, 900_000);
    let admitted = [(500, 0), (600, 0), (500, 100 << 10), (500, 0)].map(|(tasks, growth_bytes)| {
        budget.update_load(Load { tasks, growth_bytes }, None, true);
        budget.admit(Demand::FollowUp, SMALL).is_ok()
    });
    assert_eq!(admitted, [true, false, true, true]);
}

#[test]
fn only_memory_that_is_really_used_evicts_rows_and_responses_go_last() {
    let limits =
        TableLimits { finished_tasks_max: 90_000, idempotency_keys_max: 90_000, ..TABLES_MIN };
    let mut rows = TableRows::default();
    (rows.finished_tasks, rows.replies) = (11_000, 50_000);
    let lowered = [9_000, 850, 300].map(|unused| memory(0, unused).table_limits(limits, rows));
    assert_eq!(
        lowered.map(|it| (it.finished_tasks_max, it.idempotency_keys_max)),
        [(90_000, 90_000), (10_000, 90_000), (10_000, 47_500)]
    );
}

#[test]
fn leases_stop_early_only_if_their_results_are_large() {
    let mut budget = budget(&[300; 3]);
    assert_eq!((budget.admit(Demand::Nothing, SMALL), budget.pause_of_leases()), (Ok(()), None));
    assert!(budget.admit(Demand::Results, SMALL).is_ok() && budget.pause_of_leases().is_some());
}

#[test]
fn a_minority_without_any_space_stops_no_leases() {
    assert!(budget(&[900, 900, 1]).pause_of_leases().is_none());
    assert!(budget(&[900, 1, 1]).pause_of_leases().is_some());
    assert!(budget(&[900, 1]).pause_of_leases().is_some());
}
