use ferry_api as api;
use ferry_core::row::{Run, Skip, TimeOffset};
use ferry_core::{ScheduleView, command};
use ferry_types::{QueueName, ScheduleName, TaskId};

use super::task::{new_task, task_definition};
use super::task_state;

/// Converts the settings of a schedule. The cron expression is not parsed here.
pub(crate) fn schedule_settings(
    checked: api::CheckedSchedule,
    create_queue: bool,
) -> command::ScheduleSettings {
    let recurrence = match checked.recurrence {
        api::Recurrence::Cron(expression, timezone) => {
            command::Recurrence::Cron(command::Cron { expression, timezone })
        }
        api::Recurrence::EveryMs(millis) => command::Recurrence::EveryMs(millis),
    };
    let catch_up = match checked.catch_up {
        api::CatchUp::Outages => command::CatchUp::Outages,
        api::CatchUp::None => command::CatchUp::None,
        api::CatchUp::Latest => command::CatchUp::Latest,
        api::CatchUp::All => command::CatchUp::All,
    };
    command::ScheduleSettings {
        recurrence: Some(recurrence),
        queue: checked.queue.as_str().into(),
        // The task of a schedule has no `run_at`.
        task: new_task(checked.task, None, TimeOffset::default()),
        skips_overlap: checked.overlap == api::Overlap::Skip,
        catch_up: catch_up.into(),
        jitter_ms: checked.jitter_ms,
        paused: checked.paused,
        create_queue,
        declared: None,
    }
}

pub(crate) fn schedule_document(view: ScheduleView, offset: TimeOffset) -> api::ScheduleDocument {
    let settings = view.settings;
    let (cron, every_ms) = match settings.recurrence.clone() {
        Some(command::Recurrence::Cron(cron)) => (Some(cron), None),
        Some(command::Recurrence::EveryMs(millis)) => (None, Some(millis)),
        None => (None, None),
    };
    let (cron, timezone) = cron.map(|cron| (cron.expression, cron.timezone)).unzip();
    let catch_up = match settings.catch_up() {
        command::CatchUp::Outages => api::CatchUp::Outages,
        command::CatchUp::None => api::CatchUp::None,
        command::CatchUp::Latest => api::CatchUp::Latest,
        command::CatchUp::All => api::CatchUp::All,
    };
    let skipped = |skip: Skip| api::SkippedFiring {
        at: offset.real_of_millis(skip.at_ms),
        reason: skip.reason().as_str().into(),
    };
    api::ScheduleDocument {
        schedule: view.name,
        cron,
        timezone,
        every_ms,
        queue: QueueName::from_stored(settings.queue),
        task: task_definition(settings.task),
        overlap: if settings.skips_overlap { api::Overlap::Skip } else { api::Overlap::Allow },
        catch_up,
        jitter_ms: settings.jitter_ms,
        paused: settings.paused,
        next_at: view.next_at.filter(|_| !settings.paused).map(|at| offset.real(at)),
        last_at: view.last_at.map(|at| offset.real(at)),
        last_task: view.last_task,
        last_skip: view.last_skip.map(skipped),
        description: None,
        runs: None,
        upcoming: None,
    }
}

pub(crate) fn schedule_run(run: Run, offset: TimeOffset) -> api::ScheduleRun {
    let state = run.state.map(|_| task_state(run.state()));
    api::ScheduleRun::new(offset.real_of_millis(run.at_ms), TaskId::new(run.task), state)
}

/// Returns the schedule that created a task, and the time of the firing.
pub(super) fn firing_document(firing: command::Firing, offset: TimeOffset) -> api::FiringDocument {
    let schedule = ScheduleName::from_stored(firing.schedule);
    api::FiringDocument { schedule, at: offset.real_of_millis(firing.at_ms) }
}
