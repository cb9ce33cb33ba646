use std::time::Duration;

use ferry_bench::{Plan, Scenario};

use crate::system::System;

/// A scenario with its parameters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) scenario: Scenario,
    concurrency: usize,
    batch: usize,
    /// Tasks per second in the mixed scenario.
    rate: f64,
    pub(crate) mode: Mode,
}

/// The way in which producers and workers use a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Default,
    /// Workers wait until their acks are confirmed. Ferry always does this, and RabbitMQ cannot.
    AwaitedAcks,
    /// All producers and workers share one client. They always do this with RabbitMQ and NATS.
    SharedClient,
}

const fn case(name: &'static str, scenario: Scenario, concurrency: usize, batch: usize) -> Case {
    Case { name, scenario, concurrency, batch, rate: 1_000.0, mode: Mode::Default }
}

/// All cases in the order in which they run. The memory of waiting tasks is measured early, because
/// a process that has already grown may reuse its memory.
pub(crate) const CASES: [Case; 13] = [
    case("enqueue-1", Scenario::Enqueue, 1, 1),
    case("memory", Scenario::Backlog, 16, 1),
    case("enqueue-64", Scenario::Enqueue, 64, 1),
    case("enqueue-256", Scenario::Enqueue, 256, 1),
    case("batch", Scenario::Batch, 16, 100),
    case("drain-64", Scenario::Drain, 64, 1),
    case("drain-by-100", Scenario::Drain, 16, 100),
    Case { mode: Mode::AwaitedAcks, ..case("drain-by-100-awaited", Scenario::Drain, 16, 100) },
    case("mixed", Scenario::Mixed, 16, 1),
    Case { rate: 5_000.0, ..case("mixed-5000", Scenario::Mixed, 16, 1) },
    Case { mode: Mode::SharedClient, ..case("client-drain-64", Scenario::Drain, 64, 1) },
    Case { mode: Mode::SharedClient, ..case("client-enqueue-64", Scenario::Enqueue, 64, 1) },
    case("failover", Scenario::Failover, 16, 1),
];

const WARMUP: Duration = Duration::from_secs(1);

impl Case {
    pub(crate) fn plan(&self, system: System, duration: Duration) -> Plan {
        let drain_rate = system.drain_rate_max(self.batch > 1);
        Plan {
            concurrency: self.concurrency,
            batch: self.batch,
            rate: self.rate,
            warmup: WARMUP,
            duration,
            payload_bytes: 256,
            tasks: Some((WARMUP + duration).as_secs() * drain_rate),
            waiting: 200_000,
            rounds: 1,
        }
    }
}
