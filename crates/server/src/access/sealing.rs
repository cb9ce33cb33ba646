//! Keeps plain values out of sealed queues, and their tasks from workers that cannot open them.

use ferry_api::headers::FERRY_SEALING;
use ferry_api::{Code, Envelope};
use ferry_core::command::{Command, Enqueue, Step};
use ferry_core::{Machine, ScheduleView};
use ferry_types::TaskId;

use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::workers::SEALING_LABEL;

/// Also adds [`SEALING_LABEL`] to the registration of a worker.
#[expect(clippy::wildcard_enum_match_arm, reason = "other commands have no payload or signal")]
pub(super) fn check(
    machine: &Machine,
    request: &ApiRequest,
    command: &mut Command,
) -> Result<(), ApiError> {
    let is_plain = |json: &[u8]| Envelope::of_json(json).is_none_or(|it| it.key.is_none());
    let value = |queue: &str, json: &[u8]| {
        refuse(queue, machine.is_sealed(queue) && is_plain(json), "this value is not")
    };
    let of_task = |id, json: &[u8]| {
        machine.queue_of_task(TaskId::new(id)).map_or(Ok(()), |it| value(it.as_str(), json))
    };
    let enqueue = |it: &Enqueue| it.tasks.iter().try_for_each(|new| value(&it.queue, &new.payload));
    let opens = || request.headers.contains_key(FERRY_SEALING);
    let worker = |queues: &[String]| {
        let check =
            |it: &String| refuse(it, machine.is_sealed(it) && !opens(), "this worker has no key");
        queues.iter().try_for_each(check)
    };
    match command {
        Command::Enqueue(it) => enqueue(it),
        Command::StartChildren(start) => enqueue(&start.enqueue),
        Command::Transact(all) => all.operations.iter().try_for_each(|it| match &it.step {
            Some(Step::Enqueue(it)) => enqueue(it),
            _ => Ok(()),
        }),
        Command::SubmitWorkflow(all) => all.tasks.iter().try_for_each(|it| {
            let handler = all.options.as_ref().and_then(|it| it.on_failure.as_ref());
            handler.map_or(Ok(()), |handler| value(&it.queue, handler.payload.as_bytes()))?;
            value(&it.queue, &it.task.payload)
        }),
        Command::Import(all) => {
            all.tasks.iter().try_for_each(|it| value(&it.task.queue, &it.task.task.payload))
        }
        // An operator must be able to pause a schedule that is older than the seal.
        Command::PutSchedule(put) if !put.settings.paused => {
            value(&put.settings.queue, &put.settings.task.payload)
        }
        // The deploy that seals a queue also seals the schedules that its code declares.
        Command::PutQueue(put) if put.settings.sealed && !machine.is_sealed(&put.queue) => {
            let mut schedules = machine.schedules(None, usize::MAX).into_iter();
            let plain = schedules.find(|ScheduleView { settings: it, .. }| {
                let is_own = it.queue == put.queue && it.declared.is_none();
                is_own && !it.paused && is_plain(&it.task.payload)
            });
            plain.map_or(Ok(()), |ScheduleView { name, .. }| {
                let detail = format!(
                    "the queue {} cannot be sealed, because the schedule {name} has a plain payload; \
                     put that again with a key, or pause it",
                    put.queue
                );
                Err(ApiError::new(Code::InvalidArgument, detail))
            })
        }
        Command::ChangeTask(it) => {
            it.payload.as_ref().map_or(Ok(()), |json| of_task(it.task, json))
        }
        Command::StartOver(it) => of_task(it.task, &it.payload),
        Command::Signal(it) if it.value.is_empty() || it.value == "null" => Ok(()),
        Command::Signal(it) if it.unique.is_some() => value(&it.queue, &it.value),
        Command::Signal(it) => of_task(it.task, &it.value),
        Command::Dequeue(it) => worker(&it.queues),
        Command::PutWorker(put) => {
            put.settings.labels.extend(opens().then(|| (SEALING_LABEL.into(), "true".into())));
            worker(&put.settings.queues)
        }
        _ => Ok(()),
    }
}

fn refuse(queue: &str, is_refused: bool, reason: &str) -> Result<(), ApiError> {
    let advice =
        "set FERRY_SEALING_KEYS_FILE for a library or the command, or give `ferry push` --sealed";
    let detail = || format!("the queue {queue} is sealed, and {reason}; {advice}");
    if is_refused { Err(ApiError::new(Code::Forbidden, detail())) } else { Ok(()) }
}
