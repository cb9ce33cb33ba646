use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::Duration;

use ferry_api::{Code, TaskDocument, WorkerSettings};
use ferry_types::{LeaseId, WorkerName};
use tokio::sync::watch;

use super::queue_survey::QueueSurvey;
use crate::{Client, Error};

/// Number of looks at a draining worker without leases, which may be about to delete its name.
const IDLE_LOOKS_MAX: u32 = 10;

/// Registers a worker, keeps its session alive and ends it.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(super) name: WorkerName,
    pub(crate) settings: WorkerSettings,
    /// Replaces the slots of `settings`, and can change.
    pub(crate) slots: watch::Sender<u32>,
    /// The slots that the cluster knows, or 0 before the first registration.
    pub(crate) known_slots: watch::Sender<u32>,
    pub(super) survey: watch::Sender<QueueSurvey>,
}

impl Registration {
    pub(crate) fn new(name: WorkerName, settings: WorkerSettings) -> Self {
        Self {
            name,
            slots: watch::Sender::new(settings.slots),
            known_slots: watch::Sender::new(0),
            survey: watch::Sender::default(),
            settings,
        }
    }

    /// Returns the time limit of a task, or else that of its queue.
    pub(crate) fn time_limit(&self, task: &TaskDocument) -> Duration {
        let of_queue = || self.survey.borrow().time_limits_ms.get(&task.queue).copied();
        task.time_limit_ms.or_else(of_queue).map_or(Duration::MAX, Duration::from_millis)
    }

    /// Returns a third of the session's duration.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        Duration::from_millis(self.settings.session_ms) / 3
    }

    /// Sends a heartbeat, and then a change of the slots, unless that would end a drain.
    pub(crate) async fn confirm(&self, client: &Client) -> Result<(), Error> {
        let is_draining = client.heartbeat(&self.name).await?.draining;
        let has_changed = *self.slots.borrow() != *self.known_slots.borrow();
        if has_changed && !is_draining { self.register(client).await } else { Ok(()) }
    }

    /// Ends the leases of an earlier process with this name, which may have started their tasks.
    pub(super) async fn end_earlier_session(&self, client: &Client) -> Result<(), Error> {
        let mut idle_looks = 0;
        loop {
            match client.worker(&self.name).await {
                // It finishes its tasks, or else its session ends.
                Ok(earlier) if earlier.draining && idle_looks < IDLE_LOOKS_MAX => {
                    idle_looks += u32::from(earlier.load.slots == 0);
                    tokio::time::sleep(super::RETRY_PAUSE).await
                }
                Ok(earlier) if earlier.load.slots > 0 => return self.unregister(client).await,
                Ok(_) | Err(Error::Refused(_)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Starts a session, or updates the settings of the existing one and ends its drain.
    pub(super) async fn register(&self, client: &Client) -> Result<(), Error> {
        let process = Some(self.settings.process.clone().unwrap_or_else(process));
        let slots = *self.slots.borrow();
        let settings = WorkerSettings { slots, process, ..self.settings.clone() };
        client.put_worker(&self.name, &settings).await?;
        self.known_slots.send_replace(settings.slots);
        Ok(())
    }

    /// Sends heartbeats until the session has ended.
    pub(super) async fn send_heartbeats(self, client: Client) {
        loop {
            match client.heartbeat(&self.name).timeout(self.heartbeat_interval()).await {
                Err(error) if error.has_code(Code::WorkerNotFound) => return,
                // Without a leader the cluster's time does not advance, and no session expires.
                Ok(_) | Err(_) => {}
            }
            tokio::time::sleep(self.heartbeat_interval()).await;
        }
    }

    /// Stops new assignments, and returns the leases of the worker.
    pub(super) async fn drain(self, client: Client) -> Result<Vec<LeaseId>, Error> {
        let leases = async {
            client.drain_worker(&self.name).await?;
            let leases = client.worker(&self.name).await?.leases;
            Ok(leases.into_iter().flatten().map(|it| it.lease).collect())
        };
        unless_session_is_over(leases.await)
    }

    /// Ends the session. Remaining leases expire.
    pub(super) async fn unregister(&self, client: &Client) -> Result<(), Error> {
        unless_session_is_over(client.delete_worker(&self.name).await)
    }
}

/// Returns a text that all workers of this process share.
fn process() -> String {
    static RANDOM: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    format!("{:x}", RANDOM.hash_one(std::process::id()))
}

fn unless_session_is_over<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    result.or_else(|error| error.has_code(Code::WorkerNotFound).then(T::default).ok_or(error))
}
