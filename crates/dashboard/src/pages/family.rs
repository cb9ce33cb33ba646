//! The durable steps of a task, and the tree of its children.

use std::collections::BTreeMap;

use ferry_api::headers::FERRY_TIMEOUT_MS;
use ferry_api::{RecordList, TaskDocument, TaskList, TaskState};
use ferry_types::TaskId;
use http::StatusCode;
use minijinja::value::Serde;
use minijinja::{Value, context};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::target::Query;
use crate::response::{self, Problem};
use crate::timeline::{Row, Timeline};
use crate::{Api, format};

/// Number of durable steps that the page of a task shows.
const ROWS_MAX: usize = 100;
/// Number of tasks in the tree. Each needs up to three requests.
const TREE_MAX: usize = 24;
/// Number of children of one task in the tree.
const CHILDREN_MAX: usize = 6;
/// Number of levels that are indented. Below them, the tree only leads to failing tasks.
const DEPTH_MAX: usize = 4;
/// Time limit of a search for failing descendants, which ends after half of it.
const SEARCH_MS: u64 = 400;

/// A line of the tree.
#[derive(Serialize)]
struct Descendant {
    id: TaskId,
    depth: usize,
    task_type: Option<String>,
    state: TaskState,
    attempt: u32,
    children: u32,
    error: Option<String>,
    /// The step at which it is, or has failed.
    step: Option<Row>,
}

async fn read<T: DeserializeOwned>(path: &str, api: Api<'_>) -> Result<T, Problem> {
    response::document(&api(response::get(path)?).await)
}

async fn records(task: TaskId, api: Api<'_>) -> Result<RecordList, Problem> {
    read(&format!("/v1/tasks/{task}/records?consistency=stale"), api).await
}

/// Returns the steps and the descendants of the task at `path`.
pub(super) async fn timeline(path: &str, api: Api<'_>) -> Result<Value, Problem> {
    let task: TaskDocument = read(path, api).await?;
    let timeline = Timeline::new(&task, &records(task.id, api).await?, ROWS_MAX);
    let (failing, is_partial) = failing_branches(&task, api).await;
    let (mut tree, mut next) = (Vec::new(), children(task.id, &timeline, 0, &failing));
    while let Some((id, depth)) = next.pop().filter(|_| tree.len() < TREE_MAX) {
        // It may have been removed, or be in a queue that the user cannot read.
        let Ok(child) =
            read::<TaskDocument>(&format!("/v1/tasks/{id}?consistency=stale"), api).await
        else {
            continue;
        };
        let (is_done, mut step) = (child.state == TaskState::Succeeded, None);
        if !is_done || failing.contains_key(&id) {
            let steps =
                Timeline::new(&child, &records(id, api).await.unwrap_or_default(), ROWS_MAX);
            next.extend(children(id, &steps, depth + 1, &failing));
            step = steps.into_current();
        }
        let TaskDocument { task_type, state, attempt, children, last_error, .. } = child;
        let error = last_error.as_deref().filter(|_| !is_done).map(format::error_line);
        let depth = depth.min(DEPTH_MAX - 1);
        tree.push(Descendant { id, depth, task_type, state, attempt, children, error, step });
    }
    let dead_ancestor = dead_ancestor(task.parent, api).await.map(|id| id.to_string());
    Ok(
        context! { tree => Value::from(Serde(tree)), dead_ancestor, is_partial, ..Value::from(Serde(timeline)) },
    )
}

/// Returns the highest of an unbroken line of dead ancestors. Its retry revives the others.
async fn dead_ancestor(mut parent: Option<TaskId>, api: Api<'_>) -> Option<TaskId> {
    let mut highest = None;
    for _ in 0..TREE_MAX {
        let Some(id) = parent else { break };
        let task = read::<TaskDocument>(&format!("/v1/tasks/{id}?consistency=stale"), api).await;
        let Some(task) = task.ok().filter(|it| it.state == TaskState::Dead) else { break };
        (highest, parent) = (Some(id), task.parent);
    }
    highest
}

/// By parent, the children that lead to failing tasks.
type Branches = BTreeMap<TaskId, Vec<TaskId>>;

/// Finds some dead and retrying descendants, which the records of a task do not show. Also returns true if a
/// search has ended early without any.
async fn failing_branches(task: &TaskDocument, api: Api<'_>) -> (Branches, bool) {
    let (mut branches, mut is_partial) = (Branches::new(), false);
    for state in ["dead", "retrying"].into_iter().filter(|_| task.children > 0) {
        let filter = format!("ancestor={}&state={state}&limit={}", task.id, CHILDREN_MAX / 2);
        let Ok(mut request) = response::get(&format!("/v1/tasks?{filter}&consistency=stale"))
        else {
            continue;
        };
        request.headers_mut().insert(FERRY_TIMEOUT_MS, SEARCH_MS.into());
        let list = response::document::<TaskList>(&api(request).await).ok();
        is_partial |=
            list.as_ref().is_none_or(|it| it.tasks.is_empty() && it.next_page_token.is_some());
        for mut found in list.into_iter().flat_map(|it| it.tasks) {
            while let Some(parent) = found.parent.filter(|_| found.id != task.id) {
                let siblings = branches.entry(parent).or_default();
                if siblings.contains(&found.id) {
                    break;
                }
                siblings.push(found.id);
                let Ok(next) = read(&format!("/v1/tasks/{parent}?consistency=stale"), api).await
                else {
                    break;
                };
                found = next;
            }
        }
    }
    (branches, is_partial)
}

/// Returns some children with their depth, the most troubled last.
fn children(
    task: TaskId,
    steps: &Timeline,
    depth: usize,
    failing: &Branches,
) -> Vec<(TaskId, usize)> {
    let mut ids = failing.get(&task).cloned().unwrap_or_default();
    let count = if depth < DEPTH_MAX { CHILDREN_MAX } else { ids.len() };
    let mut calls: Vec<_> = steps.rows.iter().rev().collect();
    calls.sort_by_key(|row| row.urgency());
    for id in calls.into_iter().flat_map(|row| &row.children) {
        if !ids.contains(id) {
            ids.push(*id);
        }
    }
    ids.truncate(count);
    ids.into_iter().rev().map(|id| (id, depth)).collect()
}

/// Returns the step with the `number` of the query, and its whole values.
pub(super) async fn step(path: &str, query: &Query, api: Api<'_>) -> Result<Value, Problem> {
    let task: TaskDocument = read(path, api).await?;
    let records = records(task.id, api).await?;
    let number = query.get("number").and_then(|number| number.parse().ok());
    let step = number.and_then(|number| Timeline::values(&task, &records, number));
    let missing = || Problem::new(StatusCode::NOT_FOUND, "The task has no such step.");
    let (row, values) = step.ok_or_else(missing)?;
    Ok(
        context! { task => task.id.to_string(), row => Value::from(Serde(row)), values => Value::from(Serde(values)) },
    )
}
