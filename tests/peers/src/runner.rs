use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_bench::{Bench, Ferry, Outcome, RequestError, SharedClient, Target, Usage};

use crate::Arguments;
use crate::case::{Case, Mode};
use crate::nats::Nats;
use crate::rabbitmq::RabbitMq;
use crate::report::Results;
use crate::system::System;

/// Time limit for the other phases of a scenario than its measurement, such as filling a queue.
const CASE_TIMEOUT: Duration = Duration::from_secs(180);

/// Servers count as idle if they use less than a tenth of a core during this time.
const IDLE_TIME: Duration = Duration::from_millis(500);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts and measures one system after another.
pub(crate) struct Runner<'a> {
    arguments: &'a Arguments,
    results: Results,
}

impl<'a> Runner<'a> {
    pub(crate) async fn run(arguments: &'a Arguments) -> Results {
        let mut runner = Self { arguments, results: Results::default() };
        for round in 1..=arguments.rounds {
            for system in arguments.systems() {
                if let Err(error) = runner.measure(round, system).await {
                    eprintln!("bench-peers: {}: {error}", system.title());
                    for case in arguments.cases() {
                        runner.results.add(round, system, &case, Err(error.clone()));
                    }
                }
            }
        }
        runner.results
    }

    async fn measure(&mut self, round: u32, system: System) -> Result<(), RequestError> {
        eprintln!("bench-peers: round {round}: starting {}", system.title());
        let folder = self.create_folder(round, system)?;
        let port = self.arguments.first_port;
        match system {
            System::Ferry => {
                let ferry = Arc::new(Ferry::start(&self.arguments.ferry, false).await?);
                let client = SharedClient::new(ferry.clone(), Default::default()).await?;
                self.run_cases(round, system, ferry, Some((Mode::SharedClient, client))).await;
            }
            System::Rabbitmq => {
                let cluster = RabbitMq::start(&self.arguments.rabbitmq, &folder, port).await?;
                self.run_cases(round, system, Arc::new(cluster), None::<(_, RabbitMq)>).await;
            }
            System::Nats | System::NatsDefault => {
                let syncs_always = system == System::Nats;
                let nats = Nats::start(&self.arguments.nats, &folder, port, syncs_always).await?;
                let awaiting_acks = nats.awaiting_acks();
                self.run_cases(
                    round,
                    system,
                    Arc::new(nats),
                    Some((Mode::AwaitedAcks, awaiting_acks)),
                )
                .await;
            }
        }
        // The servers have exited and no longer write to the folder.
        fs::remove_dir_all(&folder).map_err(|error| cannot_use(&folder, &error))
    }

    /// Runs the selected cases. `variant` replaces the target in the cases of its mode.
    async fn run_cases(
        &mut self,
        round: u32,
        system: System,
        target: Arc<impl Target>,
        variant: Option<(Mode, impl Target)>,
    ) {
        let processes = target.processes().await;
        let bench = Bench::new(target);
        let variant = variant.map(|(mode, target)| (mode, Bench::new(Arc::new(target))));
        for case in self.arguments.cases() {
            wait_until_idle(&processes).await;
            let outcome = match &variant {
                Some((mode, bench)) if *mode == case.mode => {
                    self.run_case(bench, system, &case).await
                }
                _ if case.mode == Mode::AwaitedAcks && system == System::Rabbitmq => {
                    Err(RequestError::new("the protocol does not confirm acks"))
                }
                _ => self.run_case(&bench, system, &case).await,
            };
            let (title, name) = (system.title(), case.name);
            match &outcome {
                Ok(_) => eprintln!("bench-peers: round {round}: {title}: {name} measured"),
                Err(error) => eprintln!("bench-peers: round {round}: {title}: {name}: {error}"),
            }
            self.results.add(round, system, &case, outcome);
        }
    }

    async fn run_case<T: Target>(
        &self,
        bench: &Bench<T>,
        system: System,
        case: &Case,
    ) -> Result<Outcome, RequestError> {
        let plan = case.plan(system, self.arguments.duration());
        let run = Box::pin(bench.run(case.scenario, &plan, &|_| {}));
        let outcome = tokio::time::timeout(plan.duration + CASE_TIMEOUT, run).await;
        outcome.unwrap_or_else(|_| Err(RequestError::new("the scenario took too long")))
    }

    fn create_folder(&self, round: u32, system: System) -> Result<PathBuf, RequestError> {
        let folder = self.arguments.folder.join(format!("{system:?}-{round}"));
        fs::create_dir_all(&folder).map_err(|error| cannot_use(&folder, &error))?;
        Ok(folder)
    }
}

fn cannot_use(folder: &Path, error: &std::io::Error) -> RequestError {
    RequestError::new(format!("cannot use {}: {error}", folder.display()))
}

/// Waits until the servers have finished the background work of the last scenario, such as deleting
/// its queue. Returns after a time limit even if they are busy.
async fn wait_until_idle(processes: &[u32]) {
    let deadline = Instant::now() + IDLE_TIMEOUT;
    let mut before = Usage::of(processes);
    while Instant::now() < deadline {
        tokio::time::sleep(IDLE_TIME).await;
        let after = Usage::of(processes);
        let used = before.zip(after).map(|(before, after)| after.cpu.saturating_sub(before.cpu));
        if used.is_none_or(|used| used < IDLE_TIME / 10) {
            return;
        }
        before = after;
    }
}
