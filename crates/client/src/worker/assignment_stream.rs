use std::sync::Arc;
use std::time::Duration;

use ferry_api::Code;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::main_loop::Input;
use super::registration::Registration;
use super::{Event, Worker};
use crate::Error;

/// Pause before reconnecting, doubled after each short connection.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Maximum pause before reconnecting. The heartbeat interval applies instead if it is shorter.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Connections that end earlier count as short. This must be longer than the maximum pause: two
/// processes with the same name close each other's connection after each pause, and these
/// connections must count as short.
const LONG_CONNECTION: Duration = Duration::from_secs(15);
/// Number of consecutive short connections after which a name conflict is reported.
const SHORT_CONNECTIONS_MAX: u32 = 5;

/// Receives the tasks assigned to a registered worker, and follows the settings of its queues.
pub(super) struct AssignmentStream {
    pub(super) worker: Arc<Worker>,
    pub(super) registration: Registration,
    pub(super) inputs: mpsc::Sender<Input>,
}

impl AssignmentStream {
    pub(super) async fn register(&self) -> Result<(), Error> {
        self.survey().await?;
        self.registration.register(&self.worker.client).await
    }

    /// Runs until the worker has to stop.
    pub(super) async fn run(self) -> Input {
        Input::Stop(tokio::select! {
            rejection = self.stay_connected() => rejection,
            outcome = self.follow_queues() => outcome,
        })
    }

    async fn follow_queues(&self) -> Result<(), Error> {
        loop {
            tokio::time::sleep(self.worker.survey_interval()).await;
            if let Some(outcome) = self.worker.outcome_after(self.survey().await) {
                return outcome;
            }
        }
    }

    /// Returns true if the queues are empty.
    async fn survey(&self) -> Result<bool, Error> {
        self.registration.survey.send_replace(self.worker.survey_queues().await?);
        Ok(self.registration.survey.borrow().are_empty)
    }

    async fn stay_connected(&self) -> Result<(), Error> {
        let pause_max = PAUSE_MAX.min(self.registration.heartbeat_interval());
        let mut backoff = Backoff { short_connections: 0, leader: None, pause_max };
        loop {
            let started = Instant::now();
            let ended = self.receive(&mut backoff).await;
            let pause = match &ended {
                // No other worker has ended this stream, and the next node may have tasks.
                Err(Error::Unanswered { .. }) if started.elapsed() > 2 * PAUSE_MIN => {
                    Duration::ZERO
                }
                Ok(()) | Err(_) => backoff.next_pause(started.elapsed()),
            };
            match ended {
                Ok(()) if backoff.suggests_name_conflict() => {
                    self.worker.report(Event::NameConflict(&self.registration.name));
                }
                Ok(()) => {}
                Err(error) => self.worker.report_retry(error)?,
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Receives assignments until the stream ends. Registers the worker again if its session has
    /// expired.
    async fn receive(&self, backoff: &mut Backoff) -> Result<(), Error> {
        let (client, name) = (&self.worker.client, &self.registration.name);
        let opened = match client.assignments(name).await {
            Err(Error::Refused(problem)) if problem.code == Code::WorkerNotFound => {
                self.registration.register(client).await?;
                client.assignments(name).await
            }
            other => other,
        };
        let mut stream = opened?;
        backoff.opened_at(stream.leader());
        while let Some(task) = stream.next().await? {
            // This fails only if the worker is being dropped.
            let _ = self.inputs.send(Input::Assigned(Box::new(task))).await;
        }
        Ok(())
    }
}

/// Calculates the pauses between connections.
struct Backoff {
    /// Number of consecutive short connections.
    short_connections: u32,
    leader: Option<u64>,
    pause_max: Duration,
}

impl Backoff {
    /// Streams that have ended with their leader say nothing about the name of this worker.
    fn opened_at(&mut self, leader: Option<u64>) {
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.short_connections = 0;
        }
    }

    /// Returns the pause after a connection of this duration.
    fn next_pause(&mut self, duration: Duration) -> Duration {
        let is_short = duration < LONG_CONNECTION;
        self.short_connections =
            if is_short { self.short_connections.saturating_add(1) } else { 0 };
        let doublings = self.short_connections.saturating_sub(1).min(10);
        (PAUSE_MIN * 2_u32.pow(doublings)).min(self.pause_max)
    }

    const fn suggests_name_conflict(&self) -> bool {
        self.short_connections > 0 && self.short_connections.is_multiple_of(SHORT_CONNECTIONS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_connections_increase_the_pause_and_suggest_a_name_conflict() {
        let mut backoff =
            Backoff { short_connections: 0, leader: None, pause_max: Duration::from_secs(3) };
        let mut conflicts = 0;
        let pauses = [(); 10].map(|()| {
            let pause = backoff.next_pause(Duration::from_secs(6));
            conflicts += u32::from(backoff.suggests_name_conflict());
            pause.as_millis()
        });
        assert_eq!(pauses, [100, 200, 400, 800, 1_600, 3_000, 3_000, 3_000, 3_000, 3_000]);
        assert_eq!(conflicts, 2, "one for every five short connections");
        assert_eq!(backoff.next_pause(LONG_CONNECTION), PAUSE_MIN, "a long connection resets it");
        assert!(!backoff.suggests_name_conflict());
        for leader in 1..=3 {
            backoff.opened_at(Some(leader));
            assert_eq!(backoff.next_pause(PAUSE_MIN), PAUSE_MIN, "so does a new leader");
        }
    }
}
