//! Reads and searches the errors that tasks have spilled to disk.

use ferry_core::command::{ChangeTasks, ErrorMatches, TaskFilter};
use ferry_core::row::ErrorKey;
use ferry_core::{Machine, TaskView};
use ferry_types::{LogIndex, Permission, TaskId};

use super::SearchStep;
use crate::access::Grants;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};

/// Completes the task in a reply. That may be a stored one, so an error that was replaced since is
/// left out.
pub(crate) async fn with_errors(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    mut view: TaskView,
) -> Result<TaskView, ApiError> {
    if view.spilled_errors().next().is_none() {
        return Ok(view);
    }
    read_disk(services, request, index, |replica| {
        replica.read_errors(view.spilled_errors())?;
        let present = match replica.view(|_, machine| machine.task(view.id)) {
            Some(task) => task.error_index,
            None => {
                let row = replica.archived(&[view.id.get()], |_| {})?.pop();
                row.and_then(|row| row.task.spilled_error).map(|error| error.index)
            }
        };
        if view.error_key.take().is_some() && present != view.error_index {
            view.last_error = None;
        }
        Ok(view)
    })
    .await
}

/// Returns those errors that a filter accepts, in order.
pub(crate) async fn matching(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    keys: Vec<ErrorKey>,
    filter: &TaskFilter,
) -> Result<Vec<ErrorKey>, ApiError> {
    let wanted = filter.error_text().filter(|_| !keys.is_empty()).map(str::to_owned);
    let Some(wanted) = wanted else { return Ok(keys) };
    read_disk(services, request, index, move |disk| {
        let mut texts = vec![None; keys.len()];
        disk.read_errors(keys.iter().copied().zip(&mut texts))?;
        let found = |(key, text): (_, Option<String>)| text?.contains(&wanted).then_some(key);
        Ok(keys.into_iter().zip(texts).filter_map(found).collect())
    })
    .await
}

/// Searches the errors for the next step of a change. A move with a rate has no further steps, so
/// all its errors are searched.
pub(super) async fn add_matches(
    services: &Services,
    request: &ApiRequest,
    change: &mut ChangeTasks,
) -> Result<(), ApiError> {
    let (mut matches, mut after) = (ErrorMatches::default(), change.from.map_or(0, |it| it.after));
    let mut start = None;
    loop {
        let select = |machine: &Machine, grants: &Grants<'_>| {
            grants.check_filter(Permission::Manage, &change.filter)?;
            let only = change.filter.queue.as_deref();
            if let Some(queue) =
                machine.sealed_queues().find(|it| only.is_none_or(|only| only == it.as_str()))
            {
                let rule = format!("cannot be searched in the sealed queue {queue}; use `failure`");
                return Err(ApiError::invalid("filter.error", rule));
            }
            let (keys, until) = machine.errors_to_search(change, after);
            Ok(Ok((keys, until.map(TaskId::new))))
        };
        let step = SearchStep { after: Some(TaskId::new(after)), ..SearchStep::of_change(change) };
        let (index, (keys, until)) =
            step.run(services, request, select, |key| TaskId::new(key.task)).await?;
        let until = until.map(TaskId::get);
        matches.index = *start.get_or_insert(index.get());
        for key in matching(services, request, index, keys, &change.filter).await? {
            matches.insert(key.task);
        }
        match until.filter(|_| change.per_second.is_some()) {
            Some(last) => after = last,
            None => {
                change.error_matches = Some(ErrorMatches { until, ..matches });
                return Ok(());
            }
        }
        tokio::task::yield_now().await;
    }
}
