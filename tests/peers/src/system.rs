use clap::ValueEnum;
use serde::Serialize;

/// A system with its durability settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum System {
    Ferry,
    /// Another build of Ferry, usually of an earlier commit.
    Baseline,
    /// A program that only replicates and syncs.
    Floor,
    Rabbitmq,
    /// NATS with a sync before each response.
    Nats,
    /// NATS with its default settings.
    NatsDefault,
}

impl System {
    /// All systems, in the order in which a round measures them.
    pub(crate) const ALL: [Self; 6] =
        [Self::Ferry, Self::Baseline, Self::Floor, Self::Rabbitmq, Self::Nats, Self::NatsDefault];

    /// The systems in the tables and the chart of the manual.
    pub(crate) const PUBLISHED: [Self; 4] =
        [Self::Ferry, Self::Rabbitmq, Self::Nats, Self::NatsDefault];

    pub(crate) const fn is_ferry(self) -> bool {
        matches!(self, Self::Ferry | Self::Baseline)
    }

    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Ferry => "Ferry",
            Self::Baseline => "baseline",
            Self::Floor => "floor",
            Self::Rabbitmq => "RabbitMQ",
            Self::Nats => "NATS, sync always",
            Self::NatsDefault => "NATS, default",
        }
    }

    /// Describes what a response to an enqueue guarantees.
    pub(crate) const fn durability(self) -> &'static str {
        match self {
            Self::Ferry | Self::Baseline | Self::Floor => {
                "synced on a majority of nodes before the response"
            }
            Self::Rabbitmq => {
                "quorum queue on all nodes, publisher confirms, persistent messages: synced on a \
                 majority of nodes before the response"
            }
            Self::Nats => {
                "stream on all nodes, `sync_interval: always`: synced before the response"
            }
            Self::NatsDefault => {
                "stream on all nodes: **not** synced before the response, but every two minutes"
            }
        }
    }

    /// Returns the highest expected number of tasks dequeued per second, which determines how many
    /// tasks are enqueued before a drain. A much higher value would only prolong the benchmark.
    pub(crate) const fn drain_rate_max(self, is_batched: bool) -> u64 {
        match (self, is_batched) {
            (Self::Ferry | Self::Baseline, false) => 50_000,
            (Self::Ferry | Self::Baseline, true) => 200_000,
            (Self::Floor, _) => 0,
            (Self::Rabbitmq, false) => 18_000,
            (Self::Rabbitmq, true) => 100_000,
            (Self::Nats, false) => 20_000,
            (Self::Nats, true) => 60_000,
            (Self::NatsDefault, false) => 50_000,
            (Self::NatsDefault, true) => 90_000,
        }
    }
}
