use std::time::Duration;

use ferry_bench::Scenario::{Backlog, Batch, Drain, Enqueue, Failover, Mixed};
use ferry_bench::{Options, Plan, Scenario, Shape};

use crate::connection::Sharing;
use crate::system::System;

/// A scenario with its parameters, and the cluster that it needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) scenario: Scenario,
    concurrency: usize,
    batch: usize,
    /// Tasks per second in the mixed scenario.
    rate: f64,
    pub(crate) mode: Mode,
    pub(crate) nodes: u16,
    pub(crate) shape: Shape,
    /// True if connections use TLS, and requests have an API key.
    pub(crate) is_secure: bool,
    /// Replaces the default of Ferry's setting.
    pub(crate) worker_threads: Option<u16>,
    /// Time that a proxy adds to each round trip between two nodes.
    pub(crate) round_trip: Option<Duration>,
    freezes: bool,
    payload_bytes: usize,
    /// Limit on the tasks of a run, which bounds its disk space.
    tasks_max: Option<u64>,
    /// Tasks that wait during the backlog scenario, or are drained before the mixed scenario.
    backlog: u64,
    /// Fixed duration of a measurement that must contain background work.
    window: Option<Duration>,
}

/// The way in which producers and workers use a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Each has its own connection.
    Default,
    /// Workers wait until their acks are confirmed. Ferry always does this, and RabbitMQ cannot.
    AwaitedAcks,
    /// All producers and workers share one client: a connection, or for Ferry the Rust client.
    SharedClient,
    /// Those of the peers share eight connections, as a pool of processes does. Ferry's have their own.
    PooledPeers,
    /// The connections go to all nodes in turn.
    Spread,
}

/// The size of all runs, as chosen on the command line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    /// Duration of the measurements that have no fixed one.
    pub(crate) duration: Duration,
    /// Share of the fixed durations and numbers of tasks that is used, from 1 to 100.
    pub(crate) percent: u32,
}

const fn case(name: &'static str, scenario: Scenario, concurrency: usize, batch: usize) -> Case {
    Case {
        name,
        scenario,
        concurrency,
        batch,
        rate: 1_000.0,
        mode: Mode::Default,
        nodes: 3,
        shape: Shape::Plain,
        is_secure: false,
        worker_threads: None,
        round_trip: None,
        freezes: false,
        payload_bytes: 256,
        tasks_max: None,
        backlog: 0,
        window: None,
    }
}

/// Cases for all systems, in the order in which they run. The memory of waiting tasks is measured
/// early, because a process that has already grown may reuse its memory.
pub(crate) const COMMON: &[Case] = &[
    case("enqueue-1", Enqueue, 1, 1),
    Case { backlog: 200_000, ..case("memory", Backlog, 16, 1) },
    case("enqueue-64", Enqueue, 64, 1),
    case("enqueue-256", Enqueue, 256, 1),
    Case { mode: Mode::PooledPeers, ..case("pooled-enqueue-64", Enqueue, 64, 1) },
    Case { mode: Mode::PooledPeers, ..case("pooled-enqueue-256", Enqueue, 256, 1) },
    case("batch", Batch, 16, 100),
    case("batch-500", Batch, 16, 500),
    case("client-batch-500", Batch, 16, 500).shared(),
    case("drain-64", Drain, 64, 1),
    case("drain-by-100", Drain, 16, 100),
    Case { mode: Mode::AwaitedAcks, ..case("drain-by-100-awaited", Drain, 16, 100) },
    case("mixed", Mixed, 16, 1),
    Case { rate: 2_500.0, ..case("mixed-2500", Mixed, 16, 1) },
    Case { rate: 5_000.0, ..case("mixed-5000", Mixed, 16, 1) },
    case("client-drain-64", Drain, 64, 1).shared(),
    case("client-enqueue-64", Enqueue, 64, 1).shared(),
    case("client-enqueue-256", Enqueue, 256, 1).shared(),
    case("after-drain", Mixed, 16, 1).long(1_000_000, 20),
    case("16k-enqueue-64", Enqueue, 64, 1).large(),
    case("16k-batch", Batch, 4, 100).large(),
    case("16k-drain-64", Drain, 64, 1).large(),
    case("failover", Failover, 16, 1),
    Case { freezes: true, ..case("frozen", Failover, 16, 1).shared() },
    case("five-enqueue-64", Enqueue, 64, 1).five_nodes(),
    case("five-client-enqueue-64", Enqueue, 64, 1).shared().five_nodes(),
    case("five-batch", Batch, 16, 100).five_nodes(),
    Case { tasks_max: Some(60_000), ..case("five-drain-64", Drain, 64, 1).five_nodes() },
];

/// Cases of the comparison that only Ferry and its baseline run.
pub(crate) const VARIANTS: &[Case] = &[
    Case { shape: Shape::Job, ..case("job-enqueue-64", Enqueue, 64, 1) },
    Case { shape: Shape::Job, ..case("job-drain-64", Drain, 64, 1) },
    Case { shape: Shape::Customer, ..case("customer-enqueue-64", Enqueue, 64, 1) },
    Case { shape: Shape::Job, is_secure: true, ..case("tls-job-enqueue-64", Enqueue, 64, 1) },
    Case { mode: Mode::Spread, ..case("spread-enqueue-64", Enqueue, 64, 1) },
    Case { worker_threads: Some(4), ..case("threads-enqueue-64", Enqueue, 64, 1) },
];

/// Other cases for Ferry and its baseline.
pub(crate) const FERRY_ONLY: &[Case] = &[
    case("backlog-1000", Backlog, 16, 1).long(1_000, 20),
    case("backlog-5m", Backlog, 16, 1).long(5_000_000, 30),
    case("client-enqueue-1", Enqueue, 1, 1).shared(),
    case("client-enqueue-1024", Enqueue, 1_024, 1).shared(),
    case("batch-64", Batch, 64, 100),
    case("1ms-client-enqueue-1", Enqueue, 1, 1).shared().delayed(1),
    case("1ms-client-enqueue-64", Enqueue, 64, 1).shared().delayed(1),
    case("1ms-client-enqueue-1024", Enqueue, 1_024, 1).shared().delayed(1),
    case("1ms-batch", Batch, 16, 100).delayed(1),
    case("1ms-batch-64", Batch, 64, 100).delayed(1),
    case("20ms-client-enqueue-1", Enqueue, 1, 1).shared().delayed(20),
    case("20ms-client-enqueue-64", Enqueue, 64, 1).shared().delayed(20),
    case("20ms-client-enqueue-1024", Enqueue, 1_024, 1).shared().delayed(20),
    case("20ms-batch", Batch, 16, 100).delayed(20),
    case("20ms-batch-64", Batch, 64, 100).delayed(20),
];

/// Unconfirmed messages of a producer that fills a queue. JetStream rejects many more.
const FILL_IN_FLIGHT: usize = 500;
const WARMUP: Duration = Duration::from_secs(1);
/// Time without background work after which the filling of a long queue counts as finished.
const IDLE_AFTER_FILLING: Duration = Duration::from_secs(2);
/// Requests can time out while a system merges the files of a long queue. The report lists them.
const FILL_ERRORS_MAX: u64 = 100;

impl Case {
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        COMMON.iter().chain(VARIANTS).chain(FERRY_ONLY)
    }

    const fn shared(self) -> Self {
        Self { mode: Mode::SharedClient, ..self }
    }

    const fn five_nodes(self) -> Self {
        Self { nodes: 5, ..self }
    }

    const fn delayed(self, round_trip_ms: u64) -> Self {
        Self { round_trip: Some(Duration::from_millis(round_trip_ms)), ..self }
    }

    /// Uses payloads of 16 KiB, of which a node receives about 500 MB.
    const fn large(self) -> Self {
        Self { payload_bytes: 16 << 10, tasks_max: Some(30_000), ..self }
    }

    const fn long(self, backlog: u64, seconds: u64) -> Self {
        Self { backlog, window: Some(Duration::from_secs(seconds)), ..self }
    }

    /// Returns the connections and the messages in flight that match those of Ferry's clients.
    pub(crate) fn sharing(&self) -> Sharing {
        let in_flight = if self.scenario == Batch { self.batch } else { FILL_IN_FLIGHT };
        let clients = match self.mode {
            Mode::SharedClient => u64::MAX,
            Mode::PooledPeers => self.concurrency as u64 / 8,
            Mode::Default | Mode::AwaitedAcks | Mode::Spread => 1,
        };
        Sharing { clients, in_flight }
    }

    pub(crate) fn plan(&self, system: System, size: Size) -> (Plan, Options) {
        let scaled = |tasks: u64| tasks * u64::from(size.percent) / 100;
        let window = self.window.map(|window| (window * size.percent / 100).max(WARMUP));
        let duration = window.unwrap_or(size.duration);
        let mut options = Options::default();
        options.fill_errors_max = FILL_ERRORS_MAX;
        options.freezes = self.freezes;
        options.tasks_max = self.tasks_max.map(scaled);
        if self.scenario == Mixed {
            options.drained_before = scaled(self.backlog);
        }
        if window.is_some() {
            options.idle_after_filling = IDLE_AFTER_FILLING;
        }
        let drained = (WARMUP + duration).as_secs() * system.drain_rate_max(self.batch > 1);
        let plan = Plan {
            concurrency: self.concurrency,
            batch: self.batch,
            rate: self.rate,
            // A warm-up would hide the pauses that follow a drain.
            warmup: if options.drained_before > 0 { Duration::ZERO } else { WARMUP },
            duration,
            payload_bytes: self.payload_bytes,
            tasks: Some(options.tasks_max.map_or(drained, |max| max.min(drained))),
            waiting: scaled(self.backlog),
            rounds: 1,
        };
        (plan, options)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeSet;

    use super::*;

    pub(crate) fn named(name: &str) -> &'static Case {
        Case::all().find(|case| case.name == name).expect("the case exists")
    }

    fn plan(name: &str, percent: u32) -> (Plan, Options) {
        named(name).plan(System::Ferry, Size { duration: Duration::from_secs(3), percent })
    }

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<_> = Case::all().map(|case| case.name).collect();
        assert_eq!(names.len(), Case::all().count());
    }

    #[test]
    fn the_measurement_after_a_drain_begins_at_once() {
        let (after_drain, options) = plan("after-drain", 100);
        assert_eq!((options.drained_before, after_drain.warmup), (1_000_000, Duration::ZERO));
        let (mixed, options) = plan("mixed", 100);
        assert_eq!((options.drained_before, mixed.warmup), (0, WARMUP));
    }

    #[test]
    fn fixed_sizes_can_be_reduced() {
        let sizes = |(plan, _): (Plan, Options)| (plan.waiting, plan.duration.as_secs());
        assert_eq!(sizes(plan("backlog-5m", 100)), (5_000_000, 30));
        assert_eq!(sizes(plan("backlog-5m", 1)), (50_000, 1));
        assert_eq!(plan("16k-drain-64", 10).0.tasks, Some(3_000));
    }
}
