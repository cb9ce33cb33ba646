use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_bench::{Bench, Outcome, RequestError, SharedClient, Target, Usage};

use crate::case::{Case, Mode};
use crate::connection::Sharing;
use crate::ferry::{FerryCluster, Probe};
use crate::nats::Nats;
use crate::rabbitmq::RabbitMq;
use crate::report::{Observation, Results, headline};
use crate::selection::Session;
use crate::system::System;
use crate::{Arguments, floor};

/// Time limit for the other phases of a scenario than its measurement, such as filling a queue.
const CASE_TIMEOUT: Duration = Duration::from_secs(600);

/// A case begins when the servers have been idle for this time, or else after the timeout.
const IDLE_TIME: Duration = Duration::from_millis(250);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts and measures one cluster after another.
pub(crate) struct Runner<'a> {
    arguments: &'a Arguments,
    results: Results,
    round: u32,
    /// End of the last run.
    ended: Instant,
}

impl<'a> Runner<'a> {
    pub(crate) async fn run(arguments: &'a Arguments) -> Results {
        let mut runner =
            Self { arguments, results: Results::default(), round: 0, ended: Instant::now() };
        let folder = arguments.folder.join("cluster");
        for round in 1..=arguments.rounds {
            runner.round = round;
            for session in arguments.sessions() {
                if let Err(error) = runner.measure(&session, &folder).await {
                    for case in &session.cases {
                        runner.record(session.system, case, Err(error.clone()));
                    }
                }
                remove_data(&folder);
            }
        }
        runner.results
    }

    /// Runs a session. Its servers have exited when this returns.
    ///
    /// # Errors
    /// If the cluster does not start.
    async fn measure(&mut self, session: &Session, folder: &Path) -> Result<(), RequestError> {
        // Fails if the data of another cluster is left.
        let created = fs::create_dir(folder);
        created.map_err(|error| RequestError::new(format!("{}: {error}", folder.display())))?;
        let (arguments, first) = (self.arguments, session.cases[0]);
        let port = arguments.first_port;
        match session.system {
            System::Ferry | System::Baseline => {
                let executable = arguments.ferry_executable(session.system);
                let cluster = FerryCluster::start(executable, folder, first).await?;
                let ferry = cluster.target.clone();
                if first.mode == Mode::SharedClient {
                    let client = SharedClient::new(ferry, Default::default()).await?;
                    self.run_cases(session, Arc::new(client), |_, _| {}).await;
                } else {
                    self.run_cases(session, ferry, |_, _| {}).await;
                }
            }
            System::Floor => {
                let (plan, _) = first.plan(session.system, arguments.size());
                let measurement = floor::measure(folder, &plan).map_err(RequestError::new)?;
                let findings = Outcome::Measured(vec![measurement]).into();
                let observation = Observation { findings, round_trip_ms: None };
                self.record(session.system, first, Ok(observation));
            }
            System::Rabbitmq => {
                let cluster = RabbitMq::start(&arguments.rabbitmq, folder, port, first.nodes);
                self.run_cases(session, Arc::new(cluster.await?), RabbitMq::set_sharing).await;
            }
            System::Nats | System::NatsDefault => {
                let syncs_always = session.system == System::Nats;
                let nats = Nats::start(&arguments.nats, folder, port, first.nodes, syncs_always);
                let nats = nats.await?.awaiting_acks(first.mode == Mode::AwaitedAcks);
                self.run_cases(session, Arc::new(nats), Nats::set_sharing).await;
            }
        }
        Ok(())
    }

    async fn run_cases<T: Target>(
        &mut self,
        session: &Session,
        target: Arc<T>,
        set_sharing: fn(&T, Sharing),
    ) {
        let bench = Bench::new(target.clone());
        for case in &session.cases {
            set_sharing(&target, case.sharing());
            let run = async {
                // The queues of the last case of a session disappear with the cluster.
                bench.delete_queues().await?;
                Usage::wait_until_idle(&target.processes().await, IDLE_TIME, IDLE_TIMEOUT).await;
                self.run_case(&bench, session.system, case).await
            };
            let observation = run.await;
            self.record(session.system, case, observation);
        }
    }

    async fn run_case<T: Target>(
        &self,
        bench: &Bench<T>,
        system: System,
        case: &Case,
    ) -> Result<Observation, RequestError> {
        if case.mode == Mode::AwaitedAcks && system == System::Rabbitmq {
            return Err(RequestError::new("the protocol does not confirm acks"));
        }
        let (plan, options) = case.plan(system, self.arguments.size());
        let probe = case.round_trip.map(Probe::start).transpose().map_err(RequestError::new)?;
        let run = bench.measure(case.scenario, &plan, &options, &|_| {});
        let findings = tokio::time::timeout(plan.duration + CASE_TIMEOUT, run).await;
        let findings = findings.map_err(|_| RequestError::new("the scenario took too long"))??;
        let round_trip_ms = probe.and_then(Probe::finish).map(|time| time.as_secs_f64() * 1_000.0);
        Ok(Observation { findings, round_trip_ms })
    }

    fn record(&mut self, system: System, case: &Case, result: Result<Observation, RequestError>) {
        let (round, title, name) = (self.round, system.title(), case.name);
        let seconds = std::mem::replace(&mut self.ended, Instant::now()).elapsed().as_secs();
        let text = result.as_ref().map_or_else(ToString::to_string, headline);
        eprintln!("bench-peers: round {round}: {title}: {name} ({seconds} s): {text}");
        self.results.add(round, system, case, result);
    }
}

/// Deletes the data of a cluster, and waits until the disk has finished that work.
fn remove_data(folder: &Path) {
    if let Err(error) = fs::remove_dir_all(folder) {
        eprintln!("bench-peers: cannot delete {}: {error}", folder.display());
    }
    // Without `sync`, only the start of the next measurement can be disturbed.
    let _ = Command::new("sync").arg("--file-system").args(folder.parent()).status();
}
