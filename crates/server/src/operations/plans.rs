//! Adds to the plan of a bulk step what only the disk has: payloads to copy, and the steps of tasks.

use ferry_core::TaskView;
use ferry_core::command::{Enqueue, Plan, PlannedTask, RetryFrom, TaskSkipReason};
use ferry_core::row::RecordSpan;
use ferry_types::limits::ENTRY_BYTES_MAX;
use ferry_types::{LogIndex, QueueName, TaskId};

use super::records::locate_step;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};
use crate::translate;

/// Size of the records that one step reads, unless a single task has more.
const RECORD_BYTES_MAX: u64 = 2 << 20;

/// The enqueue of a copy without its payload, and its size with that.
pub(super) type Copy = Option<(Enqueue, u64)>;

/// `copies` has an item for each task of the plan, which ends when they fill an entry.
pub(super) async fn add_copies(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    plan: &mut Plan,
    copies: Vec<Copy>,
) -> Result<(), ApiError> {
    let (mut sum, mut fitting) = (0, Vec::new());
    for (at, (copy, bytes)) in copies.into_iter().enumerate().filter_map(|(at, it)| Some((at, it?)))
    {
        if sum >= ENTRY_BYTES_MAX as u64 {
            plan.truncate(at);
            break;
        }
        fitting.push((at, copy));
        sum += bytes;
    }
    let ids: Vec<_> = fitting.iter().map(|(at, _)| TaskId::new(plan.tasks[*at].task)).collect();
    let payloads = read_disk(services, request, index, move |disk| disk.payloads(&ids)).await?;
    for ((at, mut copy), payload) in fitting.into_iter().zip(payloads) {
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
    returns: bool,
) -> Result<(), ApiError> {
    let (index, tasks) = records_to_read(services, plan, returns);
    let (mut planned, offset) = (std::mem::take(plan), services.replica.time_offset());
    *plan = read_disk(services, request, index, move |disk| {
        let mut bytes = 0;
        for (at, queue, index, span) in tasks {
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
                returns,
                ..RetryFrom::default()
            };
            if locate_step(&all, queue.as_str(), &mut retry).is_ok() {
                bytes += step.len() + size_of_val(&retry.children[..]);
                task.retry = Some(Box::new(retry));
            } else {
                task.set_skip(TaskSkipReason::NoSuchStep);
            }
        }
        Ok(planned)
    })
    .await?;
    Ok(())
}

/// Returns the position, the next queue, the last change and the records of each task that is not skipped.
/// Ends the plan once it has enough records.
fn records_to_read(
    services: &Services,
    plan: &mut Plan,
    returns: bool,
) -> (LogIndex, Vec<(usize, QueueName, LogIndex, RecordSpan)>) {
    services.replica.view(|index, machine| {
        let (mut found, mut sum) = (Vec::new(), 0);
        for at in 0..plan.tasks.len() {
            if sum >= RECORD_BYTES_MAX {
                plan.truncate(at);
                break;
            }
            let PlannedTask { task, skip: None, .. } = plan.tasks[at] else { continue };
            let id = TaskId::new(task);
            match machine.task(id).zip(machine.record_span(id)) {
                Some((TaskView { queue, index, .. }, span)) => {
                    let origin = machine.died_in(id).filter(|_| returns);
                    found.push((at, origin.map_or(queue, QueueName::from_stored), index, span));
                    sum += u64::from(machine.record_bytes(id));
                }
                None => plan.tasks[at].set_skip(TaskSkipReason::WrongState),
            }
        }
        (index, found)
    })
}
