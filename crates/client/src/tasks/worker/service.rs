//! The life of a worker: it declares its queues and schedules, runs its lanes, and stops them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use super::attempts::Attempts;
use super::journal::Journal;
use super::lanes::{Lanes, is_registered};
use super::{Worker, health};
use crate::tasks::declare::Declaration;
use crate::tasks::errors::invalid;
use crate::{Error, worker};

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time after which a worker that cannot reach the cluster says so.
const PATIENCE: Duration = Duration::from_secs(2);
/// Time after the grace period for releasing jobs.
const RELEASE_TIME: Duration = Duration::from_secs(4);
/// Time in which a second signal is taken for a copy of the first.
const SIGNAL_ECHO: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::tasks) enum Phase {
    Running,
    Stopping,
    GraceOver,
}

/// Waits until the worker has reached a phase, or was dropped.
pub(super) async fn reached(mut phases: watch::Receiver<Phase>, wanted: Phase) {
    let _ = phases.wait_for(|phase| *phase >= wanted).await;
}

impl Worker {
    /// Runs jobs until SIGTERM or Ctrl-C, and lets the running ones finish. After the grace period
    /// or a second signal, their futures are dropped, and they return to their queues.
    ///
    /// # Errors
    /// An option cannot work, or the cluster refuses the worker. One that is unreachable is waited for.
    pub async fn run(self) -> Result<(), Error> {
        let second = async {
            sleep(SIGNAL_ECHO).await;
            signal().await;
        };
        Box::pin(self.serve(signal(), second)).await
    }

    /// Like [`run`](Self::run), but stops when a future completes, and leaves signals alone.
    ///
    /// # Errors
    /// See [`run`](Self::run).
    pub async fn run_until(self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        Box::pin(self.serve(stop, std::future::pending())).await
    }

    async fn serve(
        self,
        stop: impl Future<Output = ()>,
        hurry: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        self.app.client()?;
        let (mut lanes, mut stop) = (self.lanes()?, pin!(stop));
        self.handle.set(&lanes);
        let (mut probe, mut helpers) = (JoinSet::new(), JoinSet::new());
        if let Some(address) = self.health {
            let listener = health::listen(address)
                .await
                .map_err(|error| invalid(&format!("cannot listen on {address}"), error))?;
            probe.spawn(health::serve(listener, self.handle()));
        }
        let declaration = tokio::select! {
            () = &mut stop => return Ok(()),
            declaration = self.declaration(&mut lanes) => declaration?,
        };
        helpers.spawn(declaration.repeat());
        let phase = watch::Sender::new(Phase::Running);
        let mut running = self.start(lanes, &phase, &mut helpers);
        let first = tokio::select! {
            () = stop => Ok(()),
            Some(ended) = running.join_next() => worker::joined(ended),
        };
        helpers.shutdown().await;
        self.handle.set(&Lanes::new());
        info!("worker {} is stopping", self.name);
        phase.send_replace(Phase::Stopping);
        let give_up = async {
            let _ = tokio::time::timeout(self.grace, hurry).await;
            phase.send_replace(Phase::GraceOver);
            sleep(RELEASE_TIME).await;
        };
        // A session that cannot be ended now ends by itself.
        tokio::select! {
            _ = running.join_all() => {}
            () = give_up => {}
        }
        first
    }

    /// Declares the application, however long the cluster is unreachable, and labels the lanes.
    async fn declaration(&self, lanes: &mut Lanes) -> Result<Declaration, Error> {
        let queues: Vec<_> = lanes.values().flat_map(|lane| lane.settings.queues.clone()).collect();
        let mut declaration = Declaration::new(
            self.app.clone(),
            &queues,
            self.declare,
            self.prunes,
            self.settings.session_ms,
        );
        let mut complaint = JoinSet::new();
        complaint.spawn(async {
            sleep(PATIENCE).await;
            warn!("waiting for the cluster");
        });
        loop {
            match declaration.send().await {
                Ok(()) => break,
                Err(error) => match error.last_failure() {
                    Some(cause) => warn!(%cause, "cannot reach the cluster"),
                    None => return Err(error),
                },
            }
            sleep(RETRY_DELAY).await;
        }
        for lane in lanes.values_mut() {
            lane.settings.labels.extend(
                declaration
                    .report
                    .version
                    .clone()
                    .map(|it| (ferry_api::Declaration::LABEL.into(), it)),
            );
        }
        Ok(declaration)
    }

    fn start(
        &self,
        lanes: Lanes,
        phase: &watch::Sender<Phase>,
        helpers: &mut JoinSet<()>,
    ) -> JoinSet<Result<(), Error>> {
        let (client, mut running) = (&self.app.client, JoinSet::new());
        let journal = Arc::new(Journal::new(client.clone(), self.listeners.clone()));
        for (key, lane) in &lanes {
            helpers.spawn(self.handle().follow(client.clone(), key.clone(), lane.clone()));
            let attempts = Arc::new(Attempts::new(self, journal.clone(), lane, phase.subscribe()));
            let journal = journal.clone();
            let prefetch = self.prefetch_of(&lane.settings.queues);
            let worker = worker::Worker::lane(client.clone(), lane.clone(), prefetch)
                .listener(move |event| journal.note(&event));
            running.spawn(worker.run(
                move |task| attempts.clone().run(task),
                reached(phase.subscribe(), Phase::Stopping),
            ));
        }
        let name = self.name.clone();
        helpers.spawn(async move {
            let mut parts = Vec::new();
            for lane in lanes.values() {
                is_registered(lane).await;
                let queues: Vec<_> = lane.settings.queues.iter().map(ToString::to_string).collect();
                parts.push(format!("{} for {}", lane.settings.slots, queues.join(", ")));
            }
            info!(slots = parts.join("; "), "worker {name} is ready");
        });
        running
    }
}

/// Waits for SIGTERM or Ctrl-C.
async fn signal() {
    #[cfg(unix)]
    if let Ok(mut terminate) =
        tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
    {
        tokio::select! {
            _ = terminate.recv() => return,
            Ok(()) = tokio::signal::ctrl_c() => return,
        }
    }
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
