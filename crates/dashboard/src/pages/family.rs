//! The durable steps of a task, and the tree of its children.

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
const DEPTH_MAX: usize = 4;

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
    let (mut tree, mut next) = (Vec::new(), children(&task, &timeline, 0, api).await);
    while let Some((id, depth)) = next.pop().filter(|_| tree.len() < TREE_MAX) {
        // It may have been removed, or be in a queue that the user cannot read.
        let Ok(child) =
            read::<TaskDocument>(&format!("/v1/tasks/{id}?consistency=stale"), api).await
        else {
            continue;
        };
        let (is_done, mut step) = (child.state == TaskState::Succeeded, None);
        if !is_done {
            let steps =
                Timeline::new(&child, &records(id, api).await.unwrap_or_default(), ROWS_MAX);
            next.extend(children(&child, &steps, depth + 1, api).await);
            step = steps.into_current();
        }
        let TaskDocument { task_type, state, attempt, children, last_error, .. } = child;
        let error = last_error.as_deref().filter(|_| !is_done).map(format::error_line);
        tree.push(Descendant { id, depth, task_type, state, attempt, children, error, step });
    }
    let dead_ancestor = dead_ancestor(task.parent, api).await.map(|id| id.to_string());
    Ok(context! { tree => Value::from(Serde(tree)), dead_ancestor, ..Value::from(Serde(timeline)) })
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

/// Returns some children with their depth, the most troubled last.
async fn children(
    task: &TaskDocument,
    steps: &Timeline,
    depth: usize,
    api: Api<'_>,
) -> Vec<(TaskId, usize)> {
    let mut ids = Vec::new();
    // The records of a parent do not show which unfinished children are failing.
    if task.unfinished_children > 0 {
        let filter = format!("parent={}&state=retrying&limit={CHILDREN_MAX}", task.id);
        let list: TaskList =
            read(&format!("/v1/tasks?{filter}&consistency=stale"), api).await.unwrap_or_default();
        ids.extend(list.tasks.iter().map(|child| child.id));
    }
    let mut calls: Vec<_> = steps.rows.iter().rev().collect();
    calls.sort_by_key(|row| row.urgency());
    for id in calls.into_iter().flat_map(|row| &row.children) {
        if !ids.contains(id) {
            ids.push(*id);
        }
    }
    ids.truncate(if depth < DEPTH_MAX { CHILDREN_MAX } else { 0 });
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
