//! Lets reads see archived tasks. They load those that they need into a state of their own.

use ferry_core::command::{ChangeTasks, TaskFilter};
use ferry_core::row::ArchivedRow;
use ferry_core::{ArchiveSearch, Direction, Machine, Rejection};
use ferry_replica::Replica;
use ferry_types::limits::{PAGE_MAX, SWEPT_TASKS_PER_ENTRY_MAX};
use ferry_types::{LogIndex, Permission, TaskId, WorkflowId};

use crate::access::{self, Grants};
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};

/// Like [`access::view`], but the state has this task even if it is archived. It then has no others.
pub(crate) async fn view_task<T>(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
    read: impl Fn(LogIndex, &Machine, &Grants<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let found = access::view(services, request, |index, machine, grants| {
        if machine.may_be_archived(id) {
            Ok(Err(index))
        } else {
            read(index, machine, grants).map(Ok)
        }
    })?;
    let index = match found {
        Ok(found) => return Ok(found),
        Err(index) => index,
    };
    let row = move |disk: &Replica| disk.archived(&[id.get()], |_| {});
    let rows = Box::pin(read_disk(services, request, index, row)).await?;
    access::view(services, request, |index, machine, grants| {
        read(index, &machine.recall(machine.excerpt(None), rows), grants)
    })
}

/// Like [`view_task`], for a workflow with all its tasks.
pub(crate) async fn view_workflow<T>(
    services: &Services,
    request: &ApiRequest,
    id: WorkflowId,
    read: impl Fn(LogIndex, &Machine, &Grants<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let found = access::view(services, request, |index, machine, grants| {
        Ok(match machine.search_for_workflow(id) {
            Some(search) => Err((index, search, Box::new(machine.excerpt(Some(id))))),
            None => Ok(read(index, machine, grants)?),
        })
    })?;
    let (index, mut search, excerpt) = match found {
        Ok(found) => return Ok(found),
        Err(missing) => missing,
    };
    let rows = read_disk(services, request, index, move |disk| {
        let (mut all, is_member) =
            (Vec::new(), |row: &ArchivedRow| row.task.workflow == Some(id.first_task().get()));
        loop {
            let (rows, last) = disk.search_archive(&search, (all.len() + 16).min(PAGE_MAX))?;
            let last = last.filter(|_| rows.iter().all(is_member));
            all.extend(rows.into_iter().filter(is_member));
            let Some(last) = last else { return Ok(all) };
            search.skip_to(last);
        }
    })
    .await?;
    access::view(services, request, |_, machine, grants| {
        read(index, &machine.recall(*excerpt, rows), grants)
    })
}

/// Items in the order of their tasks, and the last visited task if there may be more.
pub(crate) type Found<T> = (Vec<T>, Option<TaskId>);

/// One bounded step of a search of the memory and the archive.
pub(crate) struct SearchStep<'a> {
    pub(crate) filter: &'a TaskFilter,
    pub(crate) direction: Direction,
    pub(crate) after: Option<TaskId>,
    pub(crate) max: usize,
    /// The part of the archive that it needs.
    pub(crate) scope: Scope,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Nothing,
    /// The tasks of the queues that the caller may read.
    Readable,
    /// All tasks of the filter, below this id.
    Before(u64),
    Workflows,
}

impl<'a> SearchStep<'a> {
    /// Returns the search for the next step of a bulk operation.
    pub(crate) fn of_change(change: &'a ChangeTasks) -> Self {
        let before = change.from.map_or(u64::MAX, |from| from.before);
        Self {
            filter: &change.filter,
            direction: Direction::Ascending,
            after: change.from.map(|from| TaskId::new(from.after)),
            max: SWEPT_TASKS_PER_ENTRY_MAX,
            scope: if change.reaches_archive() { Scope::Before(before) } else { Scope::Nothing },
        }
    }

    /// Merges what `select` finds in memory with what it finds among the next archived tasks. `select`
    /// must check the permissions of the caller.
    pub(crate) async fn run<T>(
        &self,
        services: &Services,
        request: &ApiRequest,
        select: impl Fn(&Machine, &Grants<'_>) -> Result<Result<Found<T>, Rejection>, ApiError>,
        id: impl Fn(&T) -> TaskId,
    ) -> Result<(LogIndex, Found<T>), ApiError> {
        let (index, found, search) = access::view(services, request, |index, machine, grants| {
            let found = select(machine, grants)?.map_err(|it| ApiError::rejected(&it, index))?;
            let search = self.archive_search(machine, grants, found.1);
            Ok((index, found, search))
        })?;
        let (Some(search), max) = (search, self.max) else { return Ok((index, found)) };
        let (rows, last) = read_disk(services, request, index, move |disk| {
            let (rows, last) = disk.search_archive(&search, max.min(PAGE_MAX))?;
            let last = last.map(|last| search.position(&rows, last));
            Ok((rows, last))
        })
        .await?;
        let (items, next) = access::view(services, request, |_, machine, grants| {
            // A state without tasks lacks the queue too.
            Ok(select(&machine.recall(machine.excerpt(None), rows), grants)?.unwrap_or_default())
        })?;
        let archived = (items, self.direction.first([last, next]));
        Ok((index, self.direction.merge([found, archived], max, id)))
    }

    fn archive_search(
        &self,
        machine: &Machine,
        grants: &Grants<'_>,
        until: Option<TaskId>,
    ) -> Option<ArchiveSearch> {
        let Self { filter, direction, after, .. } = *self;
        match self.scope {
            Scope::Nothing => None,
            Scope::Readable => machine.archive_search(filter, direction, [after, until], |queue| {
                grants.allows(Permission::Read, queue.as_str())
            }),
            Scope::Before(end) => {
                let until = direction.first([until, Some(TaskId::new(end.saturating_sub(1)))]);
                machine.archive_search(filter, direction, [after, until], |_| true)
            }
            Scope::Workflows => {
                let search = machine.archive_search(filter, direction, [after, until], |_| true);
                search.map(ArchiveSearch::for_workflows)
            }
        }
    }
}
