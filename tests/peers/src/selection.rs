//! Chooses the cases that each system runs, and their order in a round.

use clap::ValueEnum;

use crate::case::{COMMON, Case, VARIANTS};
use crate::report::SUMMARY;
use crate::system::System;

/// A set of cases that answers one question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Suite {
    /// The comparison of all systems
    Peers,
    /// Six figures of Ferry, each against the baseline or another system
    Summary,
    /// The busiest thread of Ferry's leader, and its rates with distant nodes
    Sizing,
}

/// The cases of the sizing suite that have no delay between the nodes.
const SIZING: [&str; 9] = [
    "enqueue-64",
    "client-enqueue-1",
    "client-enqueue-64",
    "client-enqueue-1024",
    "batch",
    "batch-64",
    "drain-64",
    "client-drain-64",
    "drain-by-100",
];

impl Suite {
    fn contains(self, system: System, case: &Case) -> bool {
        match self {
            Self::Peers => is_common(case) || VARIANTS.iter().any(|it| it.name == case.name),
            Self::Summary => SUMMARY.iter().any(|line| line.needs(system, case.name)),
            Self::Sizing => {
                system.is_ferry() && (case.round_trip.is_some() || SIZING.contains(&case.name))
            }
        }
    }
}

fn is_common(case: &Case) -> bool {
    COMMON.iter().any(|common| common.name == case.name)
}

/// Cases that run one after another on the same cluster. There is at least one.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) system: System,
    pub(crate) cases: Vec<&'static Case>,
}

/// Returns the sessions of a round. An empty list of names selects all cases.
///
/// The systems take turns in each case, and get a new cluster for it. Only RabbitMQ keeps its
/// cluster and runs all its cases at the end, because it needs many seconds to start.
pub(crate) fn sessions(suite: Option<Suite>, systems: &[System], names: &[String]) -> Vec<Session> {
    let (mut sessions, mut rabbitmq) = (Vec::new(), Vec::new());
    let is_named = |case: &&Case| names.is_empty() || names.iter().any(|name| name == case.name);
    for case in Case::all().filter(is_named) {
        for &system in systems {
            let can_run = match system {
                System::Ferry | System::Baseline => true,
                System::Floor => case.name == "enqueue-1",
                System::Rabbitmq | System::Nats | System::NatsDefault => is_common(case),
            };
            if !can_run || suite.is_some_and(|suite| !suite.contains(system, case)) {
                continue;
            }
            if system == System::Rabbitmq {
                rabbitmq.push(case);
            } else {
                sessions.push(Session { system, cases: vec![case] });
            }
        }
    }
    let clusters = rabbitmq.chunk_by(|one, next| one.nodes == next.nodes);
    sessions
        .extend(clusters.map(|cases| Session { system: System::Rabbitmq, cases: cases.into() }));
    sessions
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::tests::named;

    fn describe(suite: Option<Suite>, names: &[&str]) -> Vec<String> {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let describe = |Session { system, cases }| {
            let names: Vec<_> = cases.iter().map(|case| case.name).collect();
            format!("{system:?} {}", names.join(" "))
        };
        sessions(suite, &System::ALL, &names).into_iter().map(describe).collect()
    }

    #[test]
    fn the_summary_runs_each_case_only_where_it_is_needed() {
        let expected = [
            "Ferry enqueue-64",
            "Baseline enqueue-64",
            "Ferry batch",
            "Baseline batch",
            "Ferry client-enqueue-64",
            "Baseline client-enqueue-64",
            "NatsDefault client-enqueue-64",
            "Ferry after-drain",
            "Baseline backlog-1000",
            "Ferry backlog-5m",
            "Rabbitmq after-drain",
        ];
        assert_eq!(describe(Some(Suite::Summary), &[]), expected);
    }

    #[test]
    fn rabbitmq_keeps_its_cluster_until_the_number_of_nodes_changes() {
        let mut sessions = describe(None, &["batch", "mixed", "five-batch", "1ms-batch"]);
        sessions.retain(|session| session.starts_with("Rabbitmq"));
        assert_eq!(sessions, ["Rabbitmq batch mixed", "Rabbitmq five-batch"]);
    }

    #[test]
    fn only_ferry_runs_the_sizing_suite() {
        assert!(SIZING.into_iter().all(|name| named(name).round_trip.is_none()));
        assert_eq!(describe(Some(Suite::Sizing), &["batch"]), ["Ferry batch", "Baseline batch"]);
    }
}
