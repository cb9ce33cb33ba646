//! The worker of an application.

mod attempts;
mod batches;
mod health;
mod journal;
mod lanes;
mod service;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ferry_api::WorkerSettings;

use self::journal::Listener;
pub use self::journal::{EventName, JobEvent};
pub use self::lanes::WorkerHandle;
pub(super) use self::service::Phase;
use super::{App, Declare, safe_name};
use crate::worker::bounded_millis;

/// Runs the tasks of an application. Its options are checked when it starts.
#[must_use = "a worker does nothing until it runs"]
pub struct Worker {
    app: App,
    name: String,
    settings: WorkerSettings,
    queues: Vec<String>,
    queue_slots: BTreeMap<String, u32>,
    prefetch: Option<u32>,
    grace: Duration,
    deploy_wait: Duration,
    declare: Declare,
    prunes: bool,
    health: Option<SocketAddr>,
    listeners: Vec<Listener>,
    handle: WorkerHandle,
}

impl App {
    /// Returns a worker for all tasks that have a function.
    pub fn worker(&self) -> Worker {
        let host = std::env::var("HOSTNAME").or_else(|_| std::fs::read_to_string("/etc/hostname"));
        let host = host.unwrap_or_else(|_| "worker".into());
        let random = getrandom::u64().expect("the operating system has random numbers") >> 16;
        Worker {
            app: self.clone(),
            name: safe_name(&format!("{:.56}-{}-{random:012x}", host.trim(), std::process::id())),
            settings: WorkerSettings { slots: 10, ..WorkerSettings::default() },
            queues: Vec::new(),
            queue_slots: BTreeMap::new(),
            prefetch: None,
            grace: Duration::from_secs(25),
            deploy_wait: Duration::from_secs(3_600),
            declare: Declare::default(),
            prunes: true,
            health: None,
            listeners: Vec::new(),
            handle: WorkerHandle::default(),
        }
    }
}

impl Worker {
    /// Sets a name that no other worker has. Default: the host, the process id and a random part.
    pub fn name(mut self, name: &str) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the number of jobs that run at a time, up to 1,000. Default: 10.
    pub fn slots(mut self, slots: u32) -> Self {
        self.settings.slots = slots;
        self
    }

    /// Sets the number of jobs that may wait for a slot: 0 to 1,000. Default: up to 200, while jobs
    /// are short.
    pub fn prefetch(mut self, jobs: u32) -> Self {
        self.prefetch = Some(jobs);
        self
    }

    /// Adds a queue to serve. Default: those of the tasks.
    pub fn queue(mut self, name: &str) -> Self {
        self.queues.push(name.into());
        self
    }

    /// Gives a queue slots of its own. The others share `slots`.
    pub fn queue_slots(mut self, queue: &str, slots: u32) -> Self {
        self.queue_slots.insert(queue.into(), slots);
        self
    }

    /// Adds a resource that the jobs of the worker share.
    pub fn resource(mut self, name: &str, amount: u64) -> Self {
        self.settings.resources.insert(name.into(), amount);
        self
    }

    /// Adds a label by which jobs select their worker.
    pub fn label(mut self, name: &str, value: &str) -> Self {
        self.settings.labels.insert(name.into(), value.into());
        self
    }

    /// Sets the time for which a stopping worker lets its jobs finish. Default: 25 seconds.
    pub fn grace(mut self, time: Duration) -> Self {
        self.grace = time;
        self
    }

    /// Sets the time after the death of the worker at which others get its jobs. Default: 10 seconds.
    pub fn session(mut self, time: Duration) -> Self {
        self.settings.session_ms = bounded_millis(time);
        self
    }

    /// Sets the time for which an unknown job waits for a newer worker. Default: 1 hour.
    pub fn deploy_wait(mut self, time: Duration) -> Self {
        self.deploy_wait = time;
        self
    }

    /// Sets the queue settings and schedules to apply at the start.
    pub fn declare(mut self, mode: Declare) -> Self {
        self.declare = mode;
        self
    }

    /// Deletes the schedules that earlier code has declared, and this code does not. Default: true.
    pub fn prune_schedules(mut self, prunes: bool) -> Self {
        self.prunes = prunes;
        self
    }

    /// Answers `/livez` and `/readyz` at an address.
    pub fn health(mut self, address: SocketAddr) -> Self {
        self.health = Some(address);
        self
    }

    /// Calls a function when the cluster has stored the end of an attempt. It must not block.
    pub fn on(mut self, listener: impl Fn(&JobEvent) + Send + Sync + 'static) -> Self {
        self.listeners.push(Arc::new(listener));
        self
    }

    /// Returns a handle for the time in which the worker runs.
    pub fn handle(&self) -> WorkerHandle {
        self.handle.clone()
    }
}
