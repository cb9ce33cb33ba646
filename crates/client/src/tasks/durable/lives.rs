//! Jobs that start over, and the results that a job leaves to its handlers.

use std::collections::BTreeMap;
use std::future::pending;

use ferry_api::{RecordList, StartOver};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::decode;
use super::history::{Details, History};
use super::pass::{Pass, check_outside_run};
use super::scheduler::Scheduler;
use super::step_id::{Method, StepId};
use crate::Error;
use crate::tasks::errors::{Decision, invalid};
use crate::tasks::steps::payload_of;
use crate::tasks::{Context, TaskError};

/// A run that a job has completed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedRun {
    /// The name of the step.
    pub name: String,
    /// The number of earlier runs with this name.
    pub occurrence: u32,
    /// Its result.
    pub value: Value,
}

impl<S> Context<S> {
    /// Runs the job from the top with another input and without its records, once its running steps
    /// have finished. It keeps its id, its unique key and its unused signals. This never returns.
    pub async fn start_over<T>(&self, input: impl Serialize + DeserializeOwned) -> T {
        let payload = payload_of(&input).map_err(|error| {
            TaskError::non_retryable(format!("the input of `start_over` is invalid: {error}"))
        });
        let checked = self.pass().scheduler().check_dropped_steps();
        match check_outside_run("start_over").and(checked).and(payload) {
            Ok(payload) => self.pass().change(|scheduler| {
                let open = scheduler.open.iter().find(|it| !scheduler.dropped.contains(it.0));
                if let Some((_, other)) = open {
                    tracing::warn!(step = other.id.name, "`start_over` ends an unfinished branch");
                }
                scheduler.next_input.get_or_insert(payload);
                scheduler.exit = Some(TaskError::decided(String::new(), Decision::StartOver));
            }),
            Err(error) => return self.pass().halt(error).await,
        }
        pending().await
    }

    /// Returns true when a loop should call `start_over` to drop its records. Inside a run
    /// or a branch of a map, it makes the job dead.
    pub fn should_start_over(&self) -> bool {
        if check_outside_run("").is_err() || !self.prefixed("").is_empty() {
            let error =
                TaskError::non_retryable("ask `should_start_over` outside of runs and maps");
            self.pass().change(|it| _ = it.halt.get_or_insert(error));
            return false;
        }
        self.pass().change(Scheduler::advises_start_over)
    }

    /// In the handler of a failure or a cancellation, returns the runs that the job has completed,
    /// in their order. Other jobs get none.
    ///
    /// # Errors
    /// The request has failed.
    pub async fn recorded_runs(&self) -> Result<Vec<RecordedRun>, Error> {
        let list = match (self.failure(), &self.app.records, &self.lease) {
            (Some(failed), Some(captured), _) => {
                failed.id.map(|it| captured.list(it)).unwrap_or_default()
            }
            (Some(_), None, Some(lease)) => {
                self.app.client.failed_records(lease.id).with_all_values().await?
            }
            _ => RecordList::default(),
        };
        let runs = History::new(list).steps.into_iter().filter(|it| it.0.method == Method::Run);
        let mut results: Vec<_> = runs.filter_map(|it| it.1.result).collect();
        results.sort_by_key(|it| it.0);
        let runs = results.iter().map(|(_, record)| {
            let value = decode(record.value.as_deref()).map_err(|it| invalid(&record.name, it))?;
            Ok(RecordedRun { name: record.name.clone(), occurrence: record.occurrence, value })
        });
        runs.collect()
    }
}

impl Scheduler {
    /// Nothing shows if an unreplayed step was removed, or lies ahead. So only a signal that follows
    /// the last replayed one of its name is an error.
    fn check_dropped_steps(&self) -> Result<(), TaskError> {
        let is_dropped = |id: &StepId| self.unasked.contains_key(id);
        let waits = self.history.steps.iter().filter(|it| it.0.method == Method::Wait);
        let by_signal: BTreeMap<_, _> = waits
            .filter_map(|(id, past)| Some((Details::of(&past.result.as_ref()?.1).signal?, id)))
            .collect();
        let mut last = BTreeMap::new();
        for (number, id) in by_signal {
            let name = self.history.signals.get(number).map(|it| &it.name);
            if !is_dropped(id) || last.contains_key(&name) {
                last.insert(name, id);
            }
        }
        if let Some(StepId { name, .. }) = last.into_values().find(|it| is_dropped(it)) {
            return Err(TaskError::non_retryable(format!(
                "`start_over` would drop a signal that the wait {name:?} has taken later: restore \
                 that wait, and retry with --from if a step has run since the deploy"
            )));
        }
        if !self.length.is_advised
            && let Some(StepId { name, .. }) = self.unasked.keys().next()
        {
            tracing::warn!(
                step = name,
                "`start_over` drops a step without a replay, so it can run again"
            );
        }
        Ok(())
    }
}

impl Pass {
    pub(super) fn prepare_start_over(&self, ending: &TaskError) {
        let mut scheduler = self.scheduler();
        if let Some(payload) =
            scheduler.next_input.take_if(|_| ending.decision == Decision::StartOver)
        {
            // The function has not seen the decisions of its open waits.
            let waits = scheduler.open.values().filter(|it| it.id.method == Method::Wait);
            let decisions =
                waits.filter_map(|it| scheduler.history.steps.get(&it.id)?.result.as_ref());
            let unseen = decisions.filter_map(|it| Details::of(&it.1).signal).collect();
            let taken = scheduler.history.taken.difference(&unseen).map(|it| *it as u32).collect();
            let _ = self.task.start_over(StartOver::new(payload, taken));
        }
    }
}
