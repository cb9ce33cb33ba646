//! Adds to the plan of a bulk step what only the disk has: payloads to copy, and the steps of tasks.

use ferry_core::command::{Plan, PlannedTask, RetryFrom, SkipReason};
use ferry_core::{Machine, TaskView};
use ferry_types::limits::ENTRY_BYTES_MAX;
use ferry_types::{LogIndex, TaskId};

use super::read_disk;
use super::records::locate_step;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;
use crate::translate;

/// Size of the records that one step reads, unless a single task has more.
const RECORD_BYTES_MAX: u64 = 2 << 20;

pub(super) async fn add_copies(
    services: &Services,
    request: &ApiRequest,
    plan: &mut Plan,
) -> Result<(), ApiError> {
    let (index, copies) = select(services, plan, ENTRY_BYTES_MAX as u64, Machine::copy_of);
    let ids: Vec<_> = copies.iter().map(|(at, _)| TaskId::new(plan.tasks[*at].task)).collect();
    let payloads = read_disk(services, request, index, move |disk| disk.payloads(&ids)).await?;
    for ((at, mut copy), payload) in copies.into_iter().zip(payloads) {
        let Some(payload) = payload else { continue };
        copy.tasks[0].payload = payload;
        plan.tasks[at].copy = Some(Box::new(copy));
    }
    Ok(())
}

/// `apply` refuses the retry of a task that has changed since its records were read.
pub(super) async fn add_retries(
    services: &Services,
    request: &ApiRequest,
    plan: &mut Plan,
    (step, occurrence): (String, u32),
) -> Result<(), ApiError> {
    let (index, tasks) = select(services, plan, RECORD_BYTES_MAX, |machine, id| {
        let TaskView { queue, index, .. } = machine.task(id)?;
        let span = machine.record_span(id).unwrap_or_default();
        Some(((queue, index, span), machine.record_bytes(id).into()))
    });
    let (mut planned, offset) = (std::mem::take(plan), services.replica.time_offset());
    *plan = read_disk(services, request, index, move |disk| {
        let mut bytes = 0;
        for (at, (queue, index, span)) in tasks {
            if bytes > ENTRY_BYTES_MAX {
                planned.truncate(at);
                break;
            }
            let task = &mut planned.tasks[at];
            let records = disk.records(TaskId::new(task.task), span)?.into_iter().flatten();
            let all: Vec<_> = records.map(|it| translate::record_document(it, offset)).collect();
            let mut retry = RetryFrom {
                task: task.task,
                step: step.clone(),
                occurrence,
                index: index.get(),
                ..RetryFrom::default()
            };
            if locate_step(&all, queue.as_str(), &mut retry).is_ok() {
                bytes += step.len() + size_of_val(&retry.children[..]);
                task.retry = Some(Box::new(retry));
            } else {
                task.set_skip(SkipReason::NoSuchStep);
            }
        }
        Ok(planned)
    })
    .await?;
    Ok(())
}

/// Returns what `read` finds for the tasks that are not skipped, with their positions. Ends the plan
/// once the sizes that it returns have reached `bytes_max`.
fn select<T>(
    services: &Services,
    plan: &mut Plan,
    bytes_max: u64,
    read: impl Fn(&Machine, TaskId) -> Option<(T, u64)>,
) -> (LogIndex, Vec<(usize, T)>) {
    services.replica.view(|index, machine| {
        let (mut found, mut sum) = (Vec::new(), 0);
        for at in 0..plan.tasks.len() {
            if sum >= bytes_max {
                plan.truncate(at);
                break;
            }
            let PlannedTask { task, skip: None, .. } = plan.tasks[at] else { continue };
            match read(machine, TaskId::new(task)) {
                Some((item, bytes)) => {
                    found.push((at, item));
                    sum += bytes;
                }
                None => plan.tasks[at].set_skip(SkipReason::WrongState),
            }
        }
        (index, found)
    })
}
