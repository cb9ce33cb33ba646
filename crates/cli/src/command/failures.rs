use clap::Args;
use ferry_api::{FailureDocument, FailuresQuery, TaskFilter, TaskState, TasksQuery, error_summary};
use ferry_client::Client;
use ferry_types::QueueName;

use crate::arguments::Global;
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{Table, cell};

/// List the errors of failed attempts, a mass failure first; similar errors are counted together
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry failures
  ferry failures --queue mail --type charge
  ferry tasks retry --failure f3c9a51e07b2d8846     the dead tasks of a row")]
pub(crate) struct Failures {
    /// Only failures in this queue
    #[arg(long)]
    queue: Option<QueueName>,
    /// Only failures of tasks with this type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Maximum number of rows
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

impl Failures {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { queue, task_type, limit } = self;
        let query = FailuresQuery { queue, task_type, limit: Some(limit), count_max: None };
        let list = fetch(global.client()?.failures(&query)).await?;
        global.output().show_all(&list.items("failures")?, "no failures", table)?;
        if list.partly_counted {
            eprintln!(
                "only the newest dead and retrying tasks were counted; use --queue or --type"
            );
        }
        Ok(())
    }
}

/// Says where the dead letters of a row are. The row counts them as dead, but they are ready in another queue.
pub(super) async fn point_to_dead_letters(client: &Client, filter: TaskFilter) {
    if filter.failure.is_none() {
        return;
    }
    let queue = filter.queue.clone();
    let ready = TaskFilter { queue: None, state: Some(TaskState::Ready), ..filter };
    let Ok(found) = client.tasks(&TasksQuery { limit: Some(1), ..ready.into() }).await else {
        return;
    };
    let letter = found
        .tasks
        .first()
        .filter(|it| it.moved_from.is_some() && Some(&it.queue) != queue.as_ref());
    if let Some(queue) = letter.map(|it| &it.queue) {
        eprintln!(
            "tasks with this error are dead letters in {queue}; to return them, use your other filters with `ferry tasks move --queue {queue}`"
        );
    }
}

fn table(failures: &[Document<FailureDocument>]) -> String {
    let headings =
        ["COUNT", "DEAD", "RETRYING", "QUEUE", "TYPE", "ERROR", "FIRST", "LAST", "LAST TASK", "ID"];
    let mut table = Table::new(&headings);
    for failure in failures {
        let error = error_summary(failure.last_error.as_ref().unwrap_or(&failure.error));
        let is_example = failure.other && failure.last_error.is_some();
        table.row(vec![
            failure.count.to_string(),
            cell(failure.dead),
            cell(failure.retrying),
            failure.queue.to_string(),
            cell(failure.task_type.as_ref()),
            if is_example { format!("other errors, such as: {error}") } else { error },
            failure.first_at.to_string(),
            failure.last_at.to_string(),
            failure.last_task.to_string(),
            cell(failure.failure),
        ]);
    }
    table.into_text()
}
