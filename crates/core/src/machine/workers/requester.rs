use ferry_types::limits::WORKER_SLOTS_MAX;

use super::worker::Worker;
use crate::command::Requirements;

/// The worker that a task is selected for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Requester<'a> {
    /// Gets only tasks without requirements.
    Unregistered,
    /// Gets tasks that match its labels and free capacity.
    Registered(&'a Worker),
    /// Stands for a worker with unlimited capacity and all labels.
    AnyWorker,
}

impl Requester<'_> {
    /// Returns true if the worker has a free slot.
    pub(crate) fn has_capacity(self) -> bool {
        match self {
            Self::Unregistered | Self::AnyWorker => true,
            Self::Registered(worker) => worker.free_slots() > 0,
        }
    }

    /// Returns true if the worker may get a task for which it has no free slot.
    pub(crate) fn may_hold_more(self) -> bool {
        match self {
            Self::Unregistered | Self::AnyWorker => true,
            Self::Registered(it) => !it.draining && it.held().len() < WORKER_SLOTS_MAX as usize,
        }
    }

    /// Returns true if the worker may get tasks with requirements.
    pub(crate) const fn accepts_requirements(self) -> bool {
        match self {
            Self::Unregistered => false,
            Self::Registered(_) | Self::AnyWorker => true,
        }
    }

    /// Returns true if the worker has the required labels and enough free resources.
    pub(crate) fn meets(self, requirements: Option<&Requirements>) -> bool {
        let Some(requirements) = requirements else { return true };
        match self {
            Self::Unregistered => false,
            Self::Registered(worker) => worker.meets(requirements),
            Self::AnyWorker => true,
        }
    }
}
