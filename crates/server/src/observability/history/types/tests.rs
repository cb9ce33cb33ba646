use std::time::Duration;

use ferry_api::Trend;
use ferry_core::Durations;

use super::*;

const START_MS: u64 = 1_800_000_000_000;

/// A state machine that counts, and a node that measures.
struct Node {
    types: Types,
    totals: BTreeMap<String, TypeTotals>,
    now: Timestamp,
    version: &'static str,
}

impl Node {
    fn new() -> Self {
        let (mut types, now) = (Types::default(), Timestamp::from_millis(START_MS));
        types.resume(now);
        Self { types, totals: BTreeMap::new(), now, version: "a" }
    }

    fn run(&mut self, name: &str, millis: u64, succeeded: u64, failed: u64) {
        let new = TypeTotals { began_at: self.now, ..TypeTotals::default() };
        let totals = self.totals.entry(name.into()).or_insert(new);
        (totals.succeeded, totals.failed) = (totals.succeeded + succeeded, totals.failed + failed);
        totals.runs.counts[Durations::BOUNDS_MS.partition_point(|it| *it < millis)] +=
            succeeded + failed;
    }

    fn measure_after(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        let views = self.totals.iter().map(|(name, totals)| TypeView {
            queue: QueueName::from_stored("mail"),
            task_type: Some(name.clone()),
            totals: totals.clone(),
        });
        let versions = [("mail".into(), [self.version.into()].into())].into();
        self.types.add(self.now, views.collect(), versions);
    }

    fn history(&self, name: &str, period: Period) -> TypeHistory {
        let key = ("mail".into(), Some(name.into()));
        self.types.history(NodeId::new(1), &key, period, TimeOffset::default())
    }
}

#[test]
fn the_figures_of_random_times_are_close_to_the_true_ones() {
    for seed in 0..50 {
        let (mut node, mut random) = (Node::new(), fastrand::Rng::with_seed(seed));
        let longest = 10_u64.pow(random.u32(1..8));
        let mut times: Vec<_> = (0..200).map(|_| random.u64(..longest)).collect();
        for some in times.chunks(random.usize(1..50)) {
            some.iter().for_each(|millis| node.run("a", *millis, 1, 0));
            node.measure_after(random.u64(0..15));
        }
        times.sort_unstable();
        for period in PERIODS {
            let figures = &node.types.list(period).types[0];
            let run = figures.run.expect("there are times");
            for (estimate, time) in [(run.p50_ms, times[99]), (run.p95_ms, times[189])] {
                assert!(
                    u64::from(estimate).abs_diff(time) <= time / 3 + 1,
                    "{seed}: {estimate} for {time}"
                );
            }
            let in_points: u32 = node.history("a", period).succeeded.iter().flatten().sum();
            assert_eq!((figures.succeeded, in_points), (200, 200));
        }
    }
}

#[test]
fn a_type_stays_marked_while_it_is_slow() {
    let mut node = Node::new();
    for minute in 0..300 {
        node.run("a", if (60..240).contains(&minute) { 800 } else { 40 }, 30, 0);
        node.measure_after(60);
        let is_marked = node.types.list(Period::Hour).types[0].slower.is_some();
        assert!(
            is_marked == (minute < 240) || minute < 65 || (240..245).contains(&minute),
            "{minute}"
        );
    }
}

#[test]
fn types_that_have_changed_come_first_and_their_deploy_is_marked() {
    let mut node = Node::new();
    for step in 0..20 {
        let is_late = step >= 15;
        node.version = if is_late { "b" } else { "a" };
        node.run("always slow", 9_000, 100, 50);
        node.run("slower", if is_late { 800 } else { 40 }, 10, 0);
        node.run("failing", 5, 2, if is_late { 2 } else { 0 });
        node.measure_after(10);
    }
    let list = node.types.list(Period::Hour).types;
    let trends: Vec<_> = list.iter().map(|it| (it.failing, it.slower)).collect();
    assert_eq!(
        trends,
        [(Some(Trend::new(0, 50)), None), (None, Some(Trend::new(35, 700))), (None, None)]
    );
    assert_eq!(list[2].per_second, 15.0);
    let deploys = node.history("slower", Period::Day).deploys;
    let deploys: Vec<_> =
        deploys.iter().map(|it| (it.at.as_millis() - START_MS, it.version.as_str())).collect();
    assert_eq!(deploys, [(160_000, "b")]);
}

#[test]
fn a_restart_keeps_the_history_and_counts_nothing_twice() {
    let mut node = Node::new();
    node.run("a", 5, 7, 0);
    node.measure_after(10);
    let mut saved = Vec::new();
    postcard::to_extend(&node.types, &mut saved).expect("it can be encoded");
    node.types = postcard::from_bytes(&saved).expect("it can be decoded");
    node.now = node.now + Duration::from_secs(20);
    node.types.resume(node.now);
    node.measure_after(10);
    node.run("a", 5, 1, 0);
    node.measure_after(10);
    assert_eq!(
        node.history("a", Period::Hour).succeeded[355..],
        [Some(7), None, None, Some(0), Some(1)]
    );
}

#[test]
fn the_history_reaches_back_30_days_and_a_flood_of_types_does_not_replace_it() {
    let mut node = Node::new();
    node.run("nightly", 5, 3, 0);
    node.measure_after(10);
    for day in 0..31 {
        assert_eq!(node.history("nightly", Period::Month).succeeded.contains(&Some(3)), day < 30);
        node.totals.clear();
        node.measure_after(86_400 - 10);
        (0..100).for_each(|number| node.run(&format!("{day}-{number}"), 5, 1, 0));
        node.measure_after(10);
        assert!(node.types.series.len() <= TYPE_SERIES_MAX);
    }
}
