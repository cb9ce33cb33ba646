//! A lane is some queues with their slots. The cluster knows each lane as a worker of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use ferry_api::WorkerSettings;
use ferry_types::limits::{FAILURE_SUFFIX, WORKER_SLOTS_MAX};
use ferry_types::{QueueName, WorkerName};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use super::Worker;
use crate::tasks::errors::{invalid, invalid_option};
use crate::tasks::lock;
use crate::worker::Registration;
use crate::{Client, Error};

/// By their queue. The shared one has `None`.
pub(super) type Lanes = BTreeMap<Option<String>, Registration>;

/// A running worker, for other parts of its process.
#[derive(Clone, Debug, Default)]
pub struct WorkerHandle(Arc<Mutex<BTreeMap<Option<String>, Lane>>>);

#[derive(Debug)]
struct Lane {
    slots: watch::Sender<u32>,
    /// The end of the session, as far as the cluster has confirmed it.
    ready_until: Instant,
}

impl WorkerHandle {
    /// Returns true while the worker reaches the cluster, and is not stopping.
    pub fn is_ready(&self) -> bool {
        lock(&self.0).values().map(|lane| lane.ready_until).min() > Some(Instant::now())
    }

    /// Changes the slots of a queue that has its own, or else the shared ones. Running jobs go on.
    ///
    /// # Errors
    /// `Invalid` if the number is out of range, or the worker is not running with such slots.
    pub fn set_slots(&self, slots: u32, queue: Option<&str>) -> Result<(), Error> {
        if !(1..=WORKER_SLOTS_MAX).contains(&slots) {
            return Err(invalid(
                "slots",
                format!("must be from 1 to {WORKER_SLOTS_MAX}, not {slots}"),
            ));
        }
        let lanes = lock(&self.0);
        let missing = || {
            invalid(
                queue.unwrap_or("the shared queues"),
                "the worker is not running, or has no such slots",
            )
        };
        lanes.get(&queue.map(Into::into)).ok_or_else(missing)?.slots.send_replace(slots);
        Ok(())
    }

    pub(super) fn set(&self, lanes: &Lanes) {
        let lane =
            |it: &Registration| Lane { slots: it.slots.clone(), ready_until: Instant::now() };
        *lock(&self.0) = lanes.iter().map(|(key, it)| (key.clone(), lane(it))).collect();
    }

    /// Keeps the readiness and the registered slots of a lane up to date. Never returns.
    pub(super) async fn follow(
        self,
        client: Client,
        key: Option<String>,
        registration: Registration,
    ) {
        let interval = registration.heartbeat_interval();
        let mut is_confirmed = is_registered(&registration).await;
        loop {
            if let Some(lane) = lock(&self.0).get_mut(&key).filter(|_| is_confirmed) {
                lane.ready_until = Instant::now() + 3 * interval;
            }
            tokio::time::sleep(interval).await;
            is_confirmed = registration.confirm(&client).await.is_ok();
        }
    }
}

/// Waits for the first registration of a lane.
pub(super) async fn is_registered(lane: &Registration) -> bool {
    lane.known_slots.subscribe().wait_for(|slots| *slots > 0).await.is_ok()
}

impl Worker {
    /// Returns the batch size of each task that a queue has, or `None` for a task without batches.
    fn sizes(&self) -> BTreeMap<QueueName, Vec<Option<u32>>> {
        let (declared, mut sizes) = (&self.app.declared, BTreeMap::<_, Vec<_>>::new());
        for (name, task) in &declared.tasks {
            if task.function.is_some() && !name.ends_with(FAILURE_SUFFIX) {
                sizes
                    .entry(declared.queue_of(name))
                    .or_default()
                    .push(task.batch.map(|it| it.size));
            }
        }
        sizes
    }

    pub(super) fn lanes(&self) -> Result<Lanes, Error> {
        if let Some(prefetch) = self.prefetch.filter(|it| *it > WORKER_SLOTS_MAX) {
            let rule = format!("must be from 0 to {WORKER_SLOTS_MAX}, not {prefetch}");
            return Err(invalid("prefetch", rule));
        }
        let sizes = self.sizes();
        let named =
            self.queues.iter().map(|name| name.parse().map_err(|rule| invalid("queue", rule)));
        let mut queues: BTreeSet<QueueName> = named.collect::<Result<_, _>>()?;
        queues.extend(sizes.keys().filter(|_| self.queues.is_empty()).cloned());
        if let Some(name) = self.queue_slots.keys().find(|name| !queues.contains(name.as_str())) {
            return Err(invalid("queue_slots", format!("the worker does not serve {name}")));
        }
        let (mut lanes, has_resources) = (BTreeMap::new(), !self.settings.resources.is_empty());
        for queue in queues {
            let sizes = sizes.get(&queue);
            let of_batches = sizes
                .filter(|_| !has_resources)
                .and_then(|it| it.iter().copied().sum::<Option<u32>>());
            let own = self
                .queue_slots
                .get(queue.as_str())
                .copied()
                .or(of_batches.map(|it| it.min(WORKER_SLOTS_MAX)));
            let slots = own.unwrap_or(self.settings.slots);
            if sizes.into_iter().flatten().any(|size| *size > Some(slots)) {
                tracing::warn!(
                    "the batches in {queue} have only {slots} jobs, because each takes a slot"
                );
            }
            let lane = lanes.entry(own.map(|_| queue.to_string()));
            lane.or_insert_with(|| WorkerSettings { slots, ..self.settings.clone() })
                .queues
                .push(queue);
        }
        match lanes.len() {
            0 => Err(invalid("the worker", "no task of the application has a function")),
            2.. if has_resources => {
                Err(invalid("the worker", "queues with their own slots cannot share resources"))
            }
            _ => lanes
                .into_iter()
                .map(|(key, settings)| Ok((key.clone(), self.registration(key, settings)?)))
                .collect(),
        }
    }

    fn registration(
        &self,
        queue: Option<String>,
        settings: WorkerSettings,
    ) -> Result<Registration, Error> {
        settings.check().map_err(|field| invalid_option("the worker", &field))?;
        let mut name =
            queue.map_or_else(|| self.name.clone(), |queue| format!("{}.{queue}", self.name));
        let bytes_max = WorkerName::BYTES_MAX - self.app.client.codec.prefix().len();
        if name.len() > bytes_max {
            let digest = Sha256::digest(format!("\"{name}\""));
            let digest: String = digest[..5].iter().map(|byte| format!("{byte:02x}")).collect();
            name = format!("{name:.*}.{digest}", bytes_max - 11);
        }
        let name = name.parse().map_err(|rule| invalid("the worker", rule))?;
        Ok(Registration::new(name, settings))
    }

    /// Returns the `prefetch` for some queues. The jobs of a batch wait in their slots instead.
    pub(super) fn prefetch_of(&self, queues: &[QueueName]) -> Option<u32> {
        let declared = &self.app.declared;
        let mut batches = declared.tasks.iter().filter(|(_, task)| task.batch.is_some());
        let has_batches = batches.any(|(name, _)| queues.contains(&declared.queue_of(name)));
        if has_batches { Some(0) } else { self.prefetch }
    }
}
