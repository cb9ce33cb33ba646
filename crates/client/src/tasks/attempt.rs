//! Starts each attempt: in a worker or a capture, and alone or in a batch.

use tokio::sync::watch;
use tracing::Instrument;

use super::context::Ending;
use super::definition::Function;
use super::durable::call_with_steps;
use super::worker::Phase;
use super::{App, Context, TaskError};
use crate::worker::{RunningTask, check_result};

impl App {
    /// Runs an attempt inside its span and its hooks. `call` passes the job to its function.
    pub(super) async fn attempt<F: Future<Output = Ending> + Send + 'static>(
        self,
        task: RunningTask,
        phase: Option<watch::Receiver<Phase>>,
        call: impl FnOnce(Function, Context) -> F,
    ) -> Ending {
        let span = tracing::info_span!("job", id = %task.id, name = task.task_type, queue = %task.queue, attempt = task.attempt, traceparent = task.traceparent);
        let attempt = async {
            let function = self.declared.function(task.task_type.as_deref().unwrap_or_default())?;
            let input = match &self.records {
                Some(records) => records.input_of(&task),
                None => task.input(&self.client).await.map_err(|error| {
                    let is_value = error.is_unavailable() || error.is_damaged();
                    if is_value { TaskError::new(error) } else { TaskError::decline(error) }
                })?,
            };
            let codec = self.client.codec.clone();
            let task = Context {
                task,
                app: self,
                input: input.into(),
                state: (),
                pass: None,
                branch: String::new(),
            };
            let result =
                call_with_steps(task, phase, |task| Box::pin(call(function, task))).await?;
            check_result(&result, &codec).map_err(TaskError::non_retryable)?;
            Ok(result)
        };
        attempt.instrument(span).await
    }
}
