//! Calls the function of a leased task, and decides how its lease is settled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferry_api::{AckRequest, NackRequest, Wake};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Worker;
use super::batches::Collector;
use super::journal::Journal;
use super::service::{Phase, reached};
use crate::tasks::context::Ending;
use crate::tasks::definition::{DeclaredTask, call_alone};
use crate::tasks::errors::Decision;
use crate::tasks::{App, TaskError};
use crate::worker::{Outcome, Registration, RunningTask, bounded_millis};

pub(super) struct Attempts {
    app: App,
    journal: Arc<Journal>,
    collectors: BTreeMap<String, Arc<Collector>>,
    deploy_wait: Duration,
    lane: Registration,
    phase: watch::Receiver<Phase>,
}

impl Attempts {
    pub(super) fn new(
        worker: &Worker,
        journal: Arc<Journal>,
        lane: &Registration,
        phase: watch::Receiver<Phase>,
    ) -> Self {
        let collector = |(name, task): (&String, &DeclaredTask)| {
            let collector = Collector::new(task.batch?, lane.slots.subscribe(), phase.clone());
            Some((name.clone(), Arc::new(collector)))
        };
        let collectors = worker.app.declared.tasks.iter().filter_map(collector).collect();
        Self {
            app: worker.app.clone(),
            journal,
            collectors,
            deploy_wait: worker.deploy_wait,
            lane: lane.clone(),
            phase,
        }
    }

    pub(super) async fn run(self: Arc<Self>, task: RunningTask) -> Outcome {
        self.journal.begin(&task, self.lane.time_limit(&task));
        // The cluster enforces the limit too, but it may be unreachable. That of a queue can change.
        let limit = task.time_limit_ms.map_or(Duration::MAX, Duration::from_millis);
        let exceeded = async {
            tokio::time::sleep(limit).await;
            if task.is_durable() {
                std::future::pending::<()>().await;
            }
        };
        let ending = tokio::select! {
            biased;
            ending = self.call(task.clone()) => ending,
            () = exceeded => Err(TaskError::new("time limit exceeded")),
            () = reached(self.phase.clone(), Phase::GraceOver) => return task.give_up(),
        };
        match ending {
            Ok(result) => Outcome::Done(AckRequest {
                result: Some(result).filter(|it| it.get() != "null"),
                ..AckRequest::default()
            }),
            Err(error) => self.outcome(&task, error),
        }
    }

    async fn call(&self, task: RunningTask) -> Ending {
        let collector = task.task_type.as_ref().and_then(|name| self.collectors.get(name));
        // A repeated job runs alone, because it may be bad.
        let Some(collector) = collector.filter(|_| task.attempt == 1).cloned() else {
            return self.app.clone().attempt(task, Some(self.phase.clone()), call_alone).await;
        };
        let limit = self.lane.time_limit(&task);
        let call = move |function, task| collector.run(function, task, limit);
        // Spawned, so that a batch that blocks its thread does not hold up the extensions.
        JoinSet::from_iter([self.app.clone().attempt(task, None, call)]).join_all().await.remove(0)
    }

    fn outcome(&self, task: &RunningTask, error: TaskError) -> Outcome {
        let (dead, TaskError { text, decision, .. }) = (error.is_fatal(), error);
        let delay_ms = match decision {
            Decision::Snooze(delay) => return task.snooze(delay),
            release if release == TaskError::release().decision => {
                return task.suspend(None, Wake::default());
            }
            Decision::Wait(timeout, wake) => return task.suspend(timeout, wake),
            Decision::StartOver => {
                task.decline_if_forbidden(self.deploy_wait);
                return Outcome::Released;
            }
            Decision::Decline if !self.deploy_wait.is_zero() => {
                return task.decline(text, self.deploy_wait);
            }
            Decision::Unavailable => return task.decline(text, Duration::MAX),
            Decision::RetryAfter(delay) => Some(bounded_millis(delay)),
            Decision::Retry | Decision::Dead | Decision::Final { .. } | Decision::Decline => None,
        };
        Outcome::Failed(NackRequest { error: Some(text), delay_ms, dead, ..NackRequest::default() })
    }
}
