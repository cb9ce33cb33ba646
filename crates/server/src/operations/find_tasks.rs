use std::collections::BTreeSet;

use ferry_api::TaskList;
use ferry_core::command::TaskFilter;
use ferry_core::rejection::StateCounts;
use ferry_core::{Direction, Machine, StateName, TaskView};
use ferry_types::limits::{BODY_BYTES_MAX, PAGE_MAX, PAYLOADS_SEARCHED_MAX, TASKS_COUNTED_MAX};
use ferry_types::{LogIndex, Permission, QueueName, TaskId};
use memchr::memmem;

use super::{Scope, SearchStep, errors, task_documents};
use crate::access::{self, Grants};
use crate::request::{ApiRequest, Page};
use crate::response::ApiError;
use crate::state::Services;
use crate::translate::{self, TaskSearch};

/// Number of bounded searches after which the count of a state is given up.
const COUNT_STEPS_MAX: usize = 4;

/// Returns a page of tasks. Searches in steps, so that the state is never locked for long.
pub(crate) async fn find_tasks(
    services: &Services,
    request: &ApiRequest,
    search: &TaskSearch,
    page: &Page,
    after: Option<TaskId>,
) -> Result<(LogIndex, TaskList), ApiError> {
    // Descendants are younger than their ancestor.
    let start = search.ancestor.filter(|_| search.direction == Direction::Ascending);
    let (mut found, mut next, mut searched) = (Vec::new(), after.max(start), 0);
    let (mut reads_errors, mut is_first) = (false, true);
    let index = loop {
        // One more than the page needs, to find out whether another page follows.
        let max = if search.payload.is_some() || reads_errors || !is_first {
            PAGE_MAX
        } else {
            page.limit + 1 - found.len()
        };
        let (index, mut views) = step(services, request, search, &mut next, max).await?;
        is_first = false;
        if search.filter.error_text().is_some() {
            let keys: Vec<_> = views.iter().filter_map(|view| view.error_key).collect();
            reads_errors |= !keys.is_empty();
            let matching = errors::matching(services, request, index, keys, &search.filter).await?;
            views.retain(|view| view.error_key.is_none_or(|key| matching.contains(&key)));
        }
        if let Some(text) = &search.payload {
            searched += views.len();
            views = with_payload(services, request, index, views, text).await?;
        }
        found.extend(views);
        if found.len() > page.limit {
            found.truncate(page.limit);
            next = found.last().map(|view| view.id);
            break index;
        }
        let bytes: u64 = found.iter().map(|view| view.lists_bytes()).sum();
        let is_late = request.remaining() < request.timeout / 2;
        if next.is_none()
            || is_late
            || searched >= PAYLOADS_SEARCHED_MAX
            || bytes >= BODY_BYTES_MAX as u64
        {
            break index;
        }
        tokio::task::yield_now().await;
    };
    let count = found.len();
    let mut tasks = task_documents(services, request, index, found).await?;
    if tasks.len() < count {
        next = tasks.last().map(|task| task.id);
    }
    tasks = task_documents::without_removed(services, request, index, tasks).await?;
    let next_page_token = next.map(|last| page.token(&last.to_string()));
    let payloads_searched = search.payload.is_some().then_some(searched);
    let mut list = TaskList { tasks, next_page_token, payloads_searched, ..TaskList::default() };
    access::view(services, request, |_, machine, grants| {
        let is_searched = |queue: &QueueName| {
            search.filter.queue.as_deref().is_none_or(|only| only == queue.as_str())
                && grants.allows(Permission::Read, queue.as_str())
        };
        let has_archive = search.filter.state.is_none() || search.filter.state().is_archived();
        list.complete_since = machine.complete_since(|queue| has_archive && is_searched(queue));
        let has_text = search.payload.is_some() || search.filter.error_text().is_some();
        list.skips_sealed = has_text && machine.sealed_queues().any(is_searched);
        Ok(())
    })?;
    if search.wants_counts {
        add_counts(services, request, &search.filter, &mut list).await?;
    }
    Ok((index, list))
}

/// Counts the matching tasks in each state, with a bounded effort.
async fn add_counts(
    services: &Services,
    request: &ApiRequest,
    filter: &TaskFilter,
    list: &mut TaskList,
) -> Result<(), ApiError> {
    let mut counts = StateCounts::default();
    for state in StateName::ALL {
        let filter = TaskFilter { state: Some(state.into()), ..filter.clone() };
        let (mut count, mut next) = (0, None);
        for _ in 0..COUNT_STEPS_MAX {
            let (direction, max) = (Direction::Descending, TASKS_COUNTED_MAX - count);
            let select = |machine: &Machine, grants: &Grants<'_>| {
                let may_read = |queue: &QueueName| grants.allows(Permission::Read, queue.as_str());
                let found = machine.task_ids(&filter, direction, next, max, may_read);
                let with_error = |id| (id, machine.error_key(id));
                Ok(found.map(|(ids, last)| (ids.into_iter().map(with_error).collect(), last)))
            };
            let step =
                SearchStep { filter: &filter, direction, after: next, max, scope: Scope::Readable };
            let (index, (tasks, last)) = step.run(services, request, select, |it| it.0).await?;
            let keys: Vec<_> = tasks.iter().filter_map(|it| it.1).collect();
            let found = tasks.len() - keys.len();
            let matching = errors::matching(services, request, index, keys, &filter).await?;
            (count, next) = (count + found + matching.len(), last);
            if next.is_none() || count == TASKS_COUNTED_MAX {
                break;
            }
            tokio::task::yield_now().await;
        }
        if let Some(of_state) = counts.of_mut(state) {
            *of_state = count as u64;
        }
        list.partly_counted.extend(next.map(|_| translate::task_state(state)));
    }
    list.counts = Some(translate::counts(&counts));
    Ok(())
}

/// Returns up to `max` tasks after `next`, and moves it to the last task that was examined.
async fn step(
    services: &Services,
    request: &ApiRequest,
    search: &TaskSearch,
    next: &mut Option<TaskId>,
    max: usize,
) -> Result<(LogIndex, Vec<TaskView>), ApiError> {
    let (filter, direction, after) = (&search.filter, search.direction, *next);
    let select = |machine: &Machine, grants: &Grants<'_>| {
        if let Some(queue) = &filter.queue {
            grants.check(Permission::Read, queue)?;
        }
        let may_read = |queue: &QueueName| grants.allows(Permission::Read, queue.as_str());
        let mut found = machine.tasks(filter, direction, after, max, may_read);
        if let (Some(ancestor), Ok((views, _))) = (search.ancestor, &mut found) {
            views.retain(|it| !it.state.is_archived() && machine.descends_from(it.id, ancestor));
        }
        Ok(found)
    };
    let scope = if search.ancestor.is_some() { Scope::Nothing } else { Scope::Readable };
    let step = SearchStep { filter, direction, after, max, scope };
    let (index, (views, last)) = step.run(services, request, select, |view| view.id).await?;
    *next = last;
    Ok((index, views))
}

/// Returns a text, also without the spaces with which pages show JSON, and with the escapes of JSON.
fn spellings(text: String) -> BTreeSet<String> {
    let escape = |mut all: String, unit: u16| {
        match char::from_u32(unit.into()).filter(char::is_ascii) {
            Some(ascii) => all.push(ascii),
            None => all.push_str(&format!("\\u{unit:04x}")),
        }
        all
    };
    let compact = text.replace("\": ", "\":").replace(", \"", ",\"");
    let quoted = serde_json::Value::from(text.as_str()).to_string();
    [text, compact, quoted[1..quoted.len() - 1].to_owned()]
        .into_iter()
        .flat_map(|it| [it.encode_utf16().fold(String::new(), escape), it])
        .collect()
}

/// Returns the tasks whose payloads contain a text.
async fn with_payload(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    mut views: Vec<TaskView>,
    text: &str,
) -> Result<Vec<TaskView>, ApiError> {
    let (reader, text) = (services.replica.clone(), text.to_owned());
    // The state in memory can be slightly ahead of the disk.
    reader.applied(index, request.timeout).await?;
    let search = move || {
        let spellings = spellings(text);
        let finders: Vec<_> = spellings.iter().map(memmem::Finder::new).collect();
        let mut found = Vec::with_capacity(views.len());
        // Payloads can be large, so only small ones are read together.
        let are_small = |one: &TaskView, other: &TaskView| {
            one.payload_bytes.max(other.payload_bytes) <= (BODY_BYTES_MAX / PAGE_MAX) as u64
        };
        for group in views.chunk_by(are_small) {
            let ids: Vec<_> = group.iter().map(|view| view.id).collect();
            let payloads = reader.payloads(&ids).unwrap_or_else(|_| vec![None; ids.len()]);
            found.extend(
                payloads
                    .iter()
                    .map(|it| finders.iter().find_map(|finder| finder.find(it.as_ref()?))),
            );
        }
        let mut found = found.into_iter();
        views.retain(|_| found.next().flatten().is_some());
        views
    };
    tokio::task::spawn_blocking(search).await.map_err(|_| ApiError::shutting_down())
}
