use std::fmt::Display;

use ferry_api::routes::Access;
use ferry_api::{Code, Permissions};
use ferry_core::command::TaskFilter;
use ferry_core::{ApiKeyView, Death, Machine, WorkerView};
use ferry_types::{Permission, TaskId, Timestamp};

use crate::request::{Caller, Needs};
use crate::response::ApiError;

/// The permissions of a caller in the current state.
#[derive(Clone, Copy)]
pub(crate) struct Grants<'a> {
    /// `None` if the caller has all permissions.
    api_key: Option<ApiKeyView<'a>>,
}

impl<'a> Grants<'a> {
    /// # Errors
    /// The API key of the caller was deleted or has expired.
    pub(crate) fn find(
        machine: &'a Machine,
        caller: &Caller,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let Some(name) = caller.restricted() else { return Ok(Self { api_key: None }) };
        Self::of(machine.api_key(name.as_str()), machine.time_offset().real(now))
    }

    /// # Errors
    /// There is no API key, or it has expired at the real time `now`.
    pub(super) fn of(api_key: Option<ApiKeyView<'a>>, now: Timestamp) -> Result<Self, ApiError> {
        let valid = api_key.filter(|api_key| !api_key.has_expired(now));
        let api_key = valid.ok_or_else(ApiError::unauthorized)?;
        Ok(Self { api_key: Some(api_key).filter(|api_key| !api_key.settings.admin) })
    }

    /// Returns the name under which the caller registers workers. Empty if it has all permissions.
    pub(crate) fn owner(&self) -> &'a str {
        self.api_key.map_or("", |api_key| api_key.name)
    }

    pub(crate) fn document(&self) -> Permissions {
        let mut all = Permissions::default();
        all.admin = self.api_key.is_none();
        let of = |permission| {
            self.api_key.map(|it| patterns(&it, permission).to_vec()).unwrap_or_default()
        };
        (all.produce, all.consume) = (of(Permission::Produce), of(Permission::Consume));
        (all.manage, all.read) = (of(Permission::Manage), of(Permission::Read));
        all
    }

    /// Rejects a caller that cannot use a route for any queue.
    pub(crate) fn check_route(&self, needs: impl Into<Needs>) -> Result<(), ApiError> {
        let Some(api_key) = &self.api_key else { return Ok(()) };
        let access = match needs.into() {
            Needs::Access(access) => access,
            Needs::Backup if api_key.settings.backup => return Ok(()),
            Needs::Backup => return Err(self.forbidden("admin or backup", "")),
        };
        let (is_allowed, permission, queues) = match access {
            Access::Open
            | Access::AnyKey
            | Access::AnyForQueue
            | Access::Listed
            | Access::PerOperation
            | Access::PerWrite
            | Access::ReadWorker
            | Access::OwnWorker => return Ok(()),
            Access::Queue(permission) => {
                (!patterns(api_key, permission).is_empty(), permission, "")
            }
            Access::AllQueues(permission) => {
                (api_key.allows(permission, None), permission, " for all queues (*)")
            }
            Access::Admin => (false, Permission::Admin, ""),
        };
        if is_allowed { Ok(()) } else { Err(self.forbidden(permission, queues)) }
    }

    /// Rejects a caller without the permission for a queue.
    pub(crate) fn check(&self, permission: Permission, queue: &str) -> Result<(), ApiError> {
        match self.allows(permission, queue) {
            true => Ok(()),
            false => Err(self.forbidden(permission, &format!(" for queue {queue}"))),
        }
    }

    /// Rejects a caller without the permission for the queue of a filter, or for all queues if the
    /// filter has none.
    pub(crate) fn check_filter(
        &self,
        permission: Permission,
        filter: &TaskFilter,
    ) -> Result<(), ApiError> {
        match &filter.queue {
            Some(queue) => self.check(permission, queue),
            None => self.check_route(Access::AllQueues(permission)),
        }
    }

    pub(crate) fn allows(&self, permission: Permission, queue: &str) -> bool {
        self.api_key.is_none_or(|api_key| api_key.allows(permission, Some(queue)))
    }

    /// Returns false if an item of this queue must look as if it did not exist, because the caller
    /// has no permission for the queue at all.
    ///
    /// # Errors
    /// The caller has another permission for the queue.
    pub(crate) fn sees(&self, permission: Permission, queue: &str) -> Result<bool, ApiError> {
        if self.allows(permission, queue) {
            return Ok(true);
        }
        if self.knows(queue) { self.check(permission, queue).map(|()| true) } else { Ok(false) }
    }

    /// Returns the id of a task, or `None` if the caller may not know that it exists.
    ///
    /// # Errors
    /// The caller may not read the task, but has another permission for its queue.
    pub(crate) fn visible_task(
        &self,
        machine: &Machine,
        id: TaskId,
    ) -> Result<Option<TaskId>, ApiError> {
        let Some(queue) = machine.queue_of_task(id) else { return Ok(None) };
        Ok(self.sees(Permission::Read, queue.as_str())?.then_some(id))
    }

    /// Returns the death of a dead letter if the caller may read only the queue in which it died.
    pub(crate) fn only_death(&self, machine: &Machine, id: TaskId) -> Option<Death> {
        let may_read = |queue: &str| self.allows(Permission::Read, queue);
        let is_limited =
            may_read(machine.died_in(id)?) && !may_read(machine.queue_of_task(id)?.as_str());
        is_limited.then(|| machine.death(id))?
    }

    /// Returns true if the response to a write may contain the stored payload of a task.
    pub(crate) fn sees_payload(&self, machine: &Machine, id: TaskId) -> bool {
        let sees = |queue: &str| {
            self.allows(Permission::Read, queue) || self.allows(Permission::Manage, queue)
        };
        machine.queue_of_task(id).is_none_or(|queue| sees(queue.as_str()))
            || machine.death(id).is_some_and(|it| it.has_payload && sees(it.task.queue.as_str()))
    }

    /// Returns true if the caller has any permission for the queue.
    pub(crate) fn knows(&self, queue: &str) -> bool {
        let has = |permission: &Permission| self.allows(*permission, queue);
        Permission::ALL.iter().any(has)
    }

    /// Returns true if the caller has registered the worker, or has all permissions.
    pub(crate) fn owns(&self, worker: &WorkerView<'_>) -> bool {
        self.api_key.is_none_or(|api_key| api_key.name == worker.owner)
    }

    /// Returns true if the caller has registered the worker or may read all of its queues.
    pub(crate) fn may_read_worker(&self, worker: &WorkerView<'_>) -> bool {
        let queues = &worker.settings.queues;
        let may_read = |queue: &String| self.allows(Permission::Read, queue);
        self.owns(worker) || !queues.is_empty() && queues.iter().all(may_read)
    }

    fn forbidden(&self, permission: impl Display, queues: &str) -> ApiError {
        let name = self.api_key.map_or("", |api_key| api_key.name);
        let detail = format!("the API key {name} lacks the permission {permission}{queues}");
        ApiError::new(Code::Forbidden, detail)
    }
}

fn patterns<'a>(api_key: &ApiKeyView<'a>, permission: Permission) -> &'a [String] {
    match permission {
        Permission::Produce => &api_key.settings.produce,
        Permission::Consume => &api_key.settings.consume,
        Permission::Manage => &api_key.settings.manage,
        Permission::Read => &api_key.settings.read,
        Permission::Admin => &[],
    }
}
