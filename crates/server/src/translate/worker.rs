use ferry_api as api;
use ferry_core::reply::WorkerStatus;
use ferry_core::row::TimeOffset;
use ferry_core::{TaskView, WorkerLeases, WorkerView, command};
use ferry_types::{QueueName, WorkerName};

/// Checks and converts the settings of a worker.
pub(crate) fn worker_settings(
    settings: api::WorkerSettings,
) -> Result<command::WorkerSettings, api::InvalidField> {
    settings.check()?;
    Ok(command::WorkerSettings {
        queues: settings.queues.into_iter().map(Into::into).collect(),
        slots: settings.slots,
        resources: settings.resources,
        labels: settings.labels,
        session_ms: settings.session_ms,
        process: settings.process.unwrap_or_default(),
    })
}

/// Returns a worker without its leases.
pub(crate) fn worker_document(view: WorkerView<'_>) -> api::WorkerDocument {
    let name = WorkerName::from_stored(view.name);
    let load = api::WorkerLoad { slots: view.held.len() as u64, resources: view.used.clone() };
    let document = idle_worker(name, view.session, view.settings.clone());
    let registered = view.is_registered();
    api::WorkerDocument { registered, draining: view.draining, load, ..document }
}

/// Returns a worker that is not registered, without its leases.
pub(crate) fn unregistered_worker(
    name: WorkerName,
    held: WorkerLeases,
    offset: TimeOffset,
) -> api::WorkerDocument {
    let load = api::WorkerLoad { slots: held.leases, ..api::WorkerLoad::default() };
    let document = idle_worker(name, 0, command::WorkerSettings::default());
    let oldest_lease_at = (held.leases > 0).then(|| offset.real(held.since));
    api::WorkerDocument { load, oldest_lease_at, ..document }
}

/// Returns a worker in its state after a command, without its leases.
pub(crate) fn worker_document_after_write(
    name: WorkerName,
    status: WorkerStatus,
) -> api::WorkerDocument {
    let WorkerStatus { row, leases, used } = status;
    let load = api::WorkerLoad { slots: leases, resources: used };
    let document = idle_worker(name, row.session, row.settings);
    let registered = document.session_ms > 0;
    api::WorkerDocument { registered, draining: row.draining, load, ..document }
}

/// Returns a worker that has no load and is not draining.
fn idle_worker(
    worker: WorkerName,
    session: u64,
    settings: command::WorkerSettings,
) -> api::WorkerDocument {
    api::WorkerDocument {
        worker,
        registered: false,
        session,
        queues: settings.queues.into_iter().map(QueueName::from_stored).collect(),
        slots: settings.slots,
        resources: settings.resources,
        labels: settings.labels,
        session_ms: settings.session_ms,
        draining: false,
        load: api::WorkerLoad::default(),
        oldest_lease_at: None,
        leases: None,
    }
}

/// Returns the lease of a task, or `None` if the task is not leased.
pub(crate) fn worker_lease(view: &TaskView, offset: TimeOffset) -> Option<api::WorkerLease> {
    Some(api::WorkerLease {
        lease: view.lease.as_ref()?.id,
        task: view.id,
        queue: view.queue.clone(),
        task_type: view.options.task_type.clone(),
        started_at: view.started_at.map(|at| offset.real(at)),
    })
}
