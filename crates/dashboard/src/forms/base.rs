//! Builds the request that creates an existing task, schedule or limit again.

use ferry_api::{LimitDocument, LimitSettings, NewTask, ScheduleDocument, TaskDocument, TaskState};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

use super::invalid;
use crate::Api;
use crate::format::encode;
use crate::response::{self, Problem};

/// Returns the body for the field `base` of a form: `task ID`, `schedule NAME` or `limit NAME`.
///
/// # Errors
/// The item does not exist, or the user may not read it.
pub(crate) async fn read(base: &str, api: Api<'_>) -> Result<Box<RawValue>, Problem> {
    let (kind, name) = base.split_once(' ').unwrap_or_default();
    Ok(match kind {
        "task" => json(&copy(get("tasks", name, api).await?)),
        "schedule" => json(&get::<ScheduleDocument>("schedules", name, api).await?.into_settings()),
        "limit" => {
            let LimitDocument { scope, max_concurrency, rate, limit: _, paused: _, leased: _ } =
                get("limits", name, api).await?;
            json(&LimitSettings { scope, max_concurrency, rate, exact_rate: false })
        }
        _ => return Err(invalid("The form has an invalid base.")),
    })
}

/// Returns the copy of a task. It waits for a time or for other tasks only if the original still does.
pub(crate) fn copy(task: TaskDocument) -> NewTask {
    // The time of a wait in a durable step is not that of the task's start.
    let is_delayed = task.state == TaskState::Scheduled && task.wake.is_none();
    let state = task.state;
    let mut copy = task.into_new_task();
    if state != TaskState::Blocked {
        copy.depends_on.clear();
        copy.run_at = copy.run_at.filter(|_| is_delayed);
    }
    copy
}

pub(crate) fn json(body: &impl Serialize) -> Box<RawValue> {
    to_raw_value(body).expect("requests of the API have a JSON form")
}

/// Reads from the leader, because an outdated base would undo the changes of others.
async fn get<T: DeserializeOwned>(list: &str, name: &str, api: Api<'_>) -> Result<T, Problem> {
    response::document(&api(response::get(&format!("/v1/{list}/{}", encode(name)))?).await)
}
