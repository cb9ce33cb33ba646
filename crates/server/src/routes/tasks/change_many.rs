//! Changes all tasks that match a filter, at once or page by page.

use axum::response::Response;
use ferry_api::{ChangeTaskRequest, ChangeTasksRequest, ChangedTasks, Code, Skipped};
use ferry_core::command::{self, ChangeTasks, Plan, Sweep, TaskAction};
use ferry_core::reply::Swept;
use ferry_types::{TaskId, Timestamp};
use hyper::StatusCode;

use crate::operations::BulkChange;
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// The steps of a page. A number, and not a time, so that a repeated request ends at the same task.
const PAGE_STEPS: usize = 10;
/// No number in a token is higher, so that no sum with it overflows.
const NUMBER_MAX: u64 = 1 << 62;

/// `POST /v1/tasks/change`.
pub(in crate::routes) async fn post(
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let body = request.json::<ChangeTasksRequest>()?.check()?;
    let (now, from) = body.page_token.as_deref().map(read_token).transpose()?.unzip();
    let (now, offset) =
        (now.unwrap_or_else(|| services.replica.now()), services.replica.time_offset());
    let set = body.set.map(|set| ChangeTaskRequest::from(set).check(services.replica.real_now()));
    let set = set.transpose().map_err(|invalid| invalid.within("set"))?;
    let action = translate::task_action(body.action);
    let change = ChangeTasks {
        filter: translate::task_filter(body.filter, now, offset),
        action: action.into(),
        max: body.max,
        from,
        to: body.to.map(|queue| queue.as_str().into()),
        records: translate::old_records(body.records),
        set: set.map(|set| Box::new(translate::task_change(TaskId::new(0), set, offset))),
        plan: (action == TaskAction::Copy || body.from_step.is_some()).then(Plan::default),
        ..ChangeTasks::default()
    };
    let from_step = body.from_step.map(|name| (name, body.occurrence.unwrap_or(0)));
    let bulk = BulkChange {
        change,
        from_step,
        steps_max: if body.paged { PAGE_STEPS } else { usize::MAX },
    };
    let render = |swept: Swept, examples| {
        let mut changed = ChangedTasks {
            changed: swept.tasks,
            examples,
            stopped: swept.full.then_some(Code::QueueFull),
            skipped: translate::skipped(swept.skipped),
            next_page_token: swept.next.map(|next| token(now, next)),
            ..ChangedTasks::default()
        };
        for skipped in swept.examples {
            let (reason, _) = Skipped::default().reasons()[skipped.reason() as usize];
            changed
                .skipped_examples
                .entry(reason.into())
                .or_default()
                .push(TaskId::new(skipped.task));
        }
        changed
    };
    if body.dry_run {
        return bulk.count(&services, &request, render).await;
    }
    let (applied, swept) = bulk.run(&services, &request).await?;
    Ok(applied.json(StatusCode::OK, &render(swept, vec![])))
}

/// The token has the time of the first page, so that ages mean the same on all.
fn token(now: Timestamp, Sweep { after, before, done, skipped }: Sweep) -> String {
    let skipped = skipped.unwrap_or_default().counts_mut().map(|count| *count);
    let numbers = [now.as_millis(), after, before, done].into_iter().chain(skipped);
    numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(".")
}

fn read_token(token: &str) -> Result<(Timestamp, Sweep), ApiError> {
    let number = |text: &str| text.parse().ok().filter(|number| *number < NUMBER_MAX);
    let numbers: Option<Vec<u64>> = token.split('.').map(number).collect();
    let mut skipped = command::Skipped::default();
    match numbers.as_deref() {
        Some(&[now, after, before, done, ref counts @ ..])
            if counts.len() == skipped.counts_mut().len() =>
        {
            skipped.counts_mut().into_iter().zip(counts).for_each(|(field, count)| *field = *count);
            let skipped = Some(skipped).filter(|it| *it != command::Skipped::default());
            Ok((Timestamp::from_millis(now), Sweep { after, before, done, skipped }))
        }
        _ => Err(ApiError::invalid("page_token", "must be the next_page_token of a response")),
    }
}
