use ferry_api::{EventSeries, TaskSeries};
use ferry_core::QueueTotals;
use ferry_core::rejection::StateCounts;
use ferry_replica::FsyncTimes;

use super::timeline::QUEUES_MAX;
use super::*;

const STEP: u64 = step_ms(Period::Hour);
/// Number of the step at which the tests begin. It is the first of a minute.
const START: u64 = 180_000_000;

fn history() -> History {
    History::new(Timestamp::from_millis(START * STEP), watch::Sender::default().subscribe())
}

fn load(number: u32, enqueued: u64, completed: u64) -> QueueLoad {
    let totals = QueueTotals { enqueued, completed, ..QueueTotals::default() };
    let counts = StateCounts { ready: enqueued - completed, ..StateCounts::default() };
    QueueLoad { number, totals, counts, oldest_ready_at: None }
}

fn record(history: &History, step: u64, queues: &[QueueLoad]) {
    let cluster = QueueLoad { totals: queues[0].totals, ..QueueLoad::default() };
    let at = Timestamp::from_millis((START + step) * STEP);
    let fsyncs = FsyncTimes::default();
    history.record(START + step, Some(Sample { at, cluster, queues: queues.to_vec(), fsyncs }));
}

/// Returns the series of queue 1.
fn series(history: &History, step: Period) -> (EventSeries, TaskSeries) {
    let queue = ("mail".parse().expect("the name is valid"), 1);
    let document = history.document(NodeId::new(1), Some(queue), step);
    (document.events, document.tasks)
}

/// Returns the last values, and checks that all earlier ones are unknown.
fn last<const N: usize>(series: &[Option<u32>]) -> [Option<u32>; N] {
    let (earlier, last) = series.split_last_chunk().expect("the series is longer");
    assert!(earlier.iter().all(Option::is_none), "{series:?}");
    *last
}

#[test]
fn events_are_differences_and_unknown_steps_are_gaps() {
    let history = history();
    record(&history, 1, &[load(1, 10, 0)]);
    record(&history, 2, &[load(1, 15, 5)]);
    history.record(START + 3, None);
    record(&history, 4, &[load(1, 95, 5)]);
    record(&history, 5, &[load(1, 96, 6)]);
    // The node was suspended.
    record(&history, 7, &[load(1, 99, 6)]);
    let (events, tasks) = series(&history, Period::Hour);
    assert_eq!(events.enqueued.len(), 360);
    assert_eq!(last(&events.enqueued), [Some(5), None, None, Some(1), None, None]);
    let ready = [Some(10), Some(10), None, Some(90), Some(90), None, Some(93)];
    assert_eq!(last(&tasks.ready), ready);
    let all = history.document(NodeId::new(1), None, Period::Hour);
    assert_eq!(all.first_at, Timestamp::from_millis((START + 7 - 359) * STEP));
    assert_eq!(last(&all.events.enqueued), [Some(5), None, None, Some(1), None, None]);
}

#[test]
fn new_queues_and_totals_that_were_reset_count_from_zero() {
    let history = history();
    record(&history, 1, &[load(9, 4, 0)]);
    record(&history, 2, &[load(1, 100, 0), load(9, 4, 0)]);
    record(&history, 3, &[load(1, 3, 0), load(9, 4, 0)]);
    let (events, _) = series(&history, Period::Hour);
    assert_eq!(last(&events.enqueued), [Some(100), Some(3)]);
    // The queue is deleted. A new queue with its name has another number.
    record(&history, 4, &[load(9, 4, 0)]);
    let (events, _) = series(&history, Period::Hour);
    assert_eq!(last(&events.enqueued), [None]);
}

#[test]
fn a_minute_contains_the_events_of_its_steps() {
    let history = history();
    (1..=18).for_each(|step| record(&history, step, &[load(1, step * 2, step)]));
    let (events, tasks) = series(&history, Period::Day);
    assert_eq!(events.enqueued.len(), 1_440);
    assert_eq!(last(&events.enqueued), [Some(12), Some(12)]);
    assert_eq!(last(&tasks.ready), [Some(6), Some(12), Some(18)]);
}

#[test]
fn old_points_are_removed() {
    let history = history();
    (1..=400).for_each(|step| record(&history, step, &[load(1, step, 0)]));
    let (events, tasks) = series(&history, Period::Hour);
    assert_eq!(events.enqueued, vec![Some(1); 360]);
    assert_eq!((tasks.ready[0], tasks.ready[359]), (Some(41), Some(400)));
}

#[test]
fn the_most_active_queues_have_series() {
    let history = history();
    let others = 2..=QUEUES_MAX as u32 + 1;
    let queues = |own: u64, step: u64| -> Vec<QueueLoad> {
        let others = others.clone().map(|number| load(number, 10 * step, 0));
        [load(1, own, 0)].into_iter().chain(others).collect()
    };
    record(&history, 1, &queues(0, 1));
    record(&history, 2, &queues(0, 2));
    record(&history, 3, &queues(5, 3));
    let (events, _) = series(&history, Period::Hour);
    assert_eq!(last(&events.enqueued), [None], "all other queues are more active");
    record(&history, 4, &queues(1_005, 4));
    let (events, _) = series(&history, Period::Hour);
    assert_eq!(last(&events.enqueued), [Some(1_000)]);
    assert_eq!(history.lock().timelines[0].queues(), QUEUES_MAX);
}

#[test]
fn elections_are_changes_after_the_first_leader() {
    let (start, at) = (Instant::now(), Timestamp::from_millis(1));
    let mut leadership = Leadership::default();
    let mut update = |leader: Option<u64>, millis, lost_ms| {
        let (now, lost) = (Duration::from_millis(millis), Duration::from_millis(lost_ms));
        let election = leadership.update(leader.map(NodeId::new), at, start + now, lost)?;
        Some((election.leader.get(), election.without_leader_ms))
    };
    assert_eq!(update(None, 100, 0), None);
    assert_eq!(update(Some(1), 200, 0), None);
    assert_eq!(update(Some(1), 300, 10), None);
    assert_eq!(update(None, 1_000, 20), None);
    assert_eq!(update(None, 1_010, 30), None);
    assert_eq!(update(Some(2), 1_050, 0), Some((2, Some(70))));
    assert_eq!(update(Some(3), 2_000, 0), Some((3, None)));
}
