mod change;
mod durable;
mod filter;
mod tables;
mod watch;

use std::io::{self, IsTerminal};

use clap::{Args, Subcommand};
use ferry_api::{Envelope, TaskAction, TaskDocument, TaskOrder, TasksQuery, error_text};
use ferry_client::Client;
use ferry_types::{QueueName, TaskId, limits};

use super::records::RecordsOption;
use crate::arguments::Global;
use crate::document::{Document, fetch, indent, to_json};
use crate::failure::Failure;
use change::{Many, OneOrMany, Set};
pub(crate) use filter::Filter;
use tables::{history_table, table};

/// Find, inspect, change and repair tasks
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  ferry tasks --queue mail --state dead --newest
  ferry tasks --state leased --older-than 10m
  ferry tasks show t42
  ferry tasks watch t42
  ferry tasks history t42
  ferry tasks set t42 --priority 9 --delay 0s
  ferry tasks signal t42 approved true
  ferry tasks cancel t42
  ferry tasks retry --queue mail --error timeout --dry-run
  ferry tasks retry --type order --from charge
  ferry tasks copy --type invoice --since 2026-01-31T18:00:00Z --dry-run"
)]
pub(crate) struct Tasks {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    list: List,
}

#[derive(Debug, Args)]
struct List {
    #[command(flatten)]
    filter: Filter,
    /// Only tasks whose payload contains this text
    #[arg(long, value_name = "TEXT")]
    payload: Option<String>,
    /// List the newest tasks first
    #[arg(long)]
    newest: bool,
    /// Maximum number of tasks to list
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// List all matching tasks
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List tasks (default)
    List(List),
    /// Show a task as JSON; on a terminal, its last error and its durable steps follow as text
    Show {
        /// Task id
        task: TaskId,
    },
    /// Follow a task until its end: its output goes to stdout, its state, progress and steps to stderr.
    /// Fails unless the task succeeds
    Watch(watch::Watch),
    /// Show all durable steps of a task on a time line
    Steps {
        /// Task id
        task: TaskId,
    },
    /// Print the records of a task's durable steps as JSON, one on each line
    Records {
        /// Task id
        task: TaskId,
    },
    /// Send a signal to a task with durable steps
    Signal(durable::Signal),
    /// Show the log of each of the last attempts of a task
    Logs {
        /// Task id
        task: TaskId,
    },
    /// Show the events of a task
    History {
        /// Task id
        task: TaskId,
    },
    /// Change the time or options of tasks that wait, the options of dead ones, or the payload of one task
    Set(Set),
    /// Cancel tasks; their workers are notified when they next extend or settle the lease
    Cancel(OneOrMany),
    /// Make dead tasks ready again and reset their attempts
    Retry(durable::Retry),
    /// Make scheduled or retrying tasks ready immediately
    RunNow(OneOrMany),
    /// Delete tasks that are not leased
    Delete(OneOrMany),
    /// Run succeeded tasks again as new ones, with all their effects; needs --since, --newer-than or --max
    Copy(Many),
    /// Move tasks out of --queue; for a move at a rate, use `ferry queues move`
    Move {
        #[command(flatten)]
        tasks: Many,
        /// Queue to which the tasks move [default: the one in which each has died]
        #[arg(long, value_name = "QUEUE")]
        to: Option<QueueName>,
        /// After their return, dead letters run this durable step and all later ones again
        #[arg(long, value_name = "STEP", conflicts_with = "to")]
        from: Option<String>,
        /// Number of earlier steps with that name [default: 0]
        #[arg(long, value_name = "N", requires = "from")]
        occurrence: Option<u32>,
        #[command(flatten)]
        records: RecordsOption,
    },
}

impl Tasks {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        match self.action {
            None => self.list.run(&client, global).await,
            Some(Action::List(list)) => list.run(&client, global).await,
            Some(Action::History { task }) => {
                let events = fetch(client.task_history(task)).await?.items("history")?;
                global.output().show_all(&events, "no history", history_table)
            }
            Some(Action::Logs { task }) => {
                let history = fetch(client.task_history(task)).await?;
                let reports = if history.reports.is_empty() {
                    Vec::new()
                } else {
                    history.items("reports")?
                };
                global.output().show_all(&reports, "no attempt has sent a log", tables::logs)
            }
            Some(Action::Show { task }) => {
                let task = fetch(client.task(task)).await?;
                // Scripts read the output as JSON, also without `--json`.
                if global.output().json || !io::stdout().is_terminal() {
                    return global.output().show_indented(&task);
                }
                global.output().text(&with_descriptions(with_error_as_text(&task), &task))?;
                let paragraphs = durable::describe(&client, &task, durable::SHOWN_MAX).await?;
                paragraphs.iter().try_for_each(|text| global.output().text(&format!("\n{text}")))
            }
            Some(Action::Steps { task }) if !global.output().json => {
                let text =
                    durable::describe(&client, &client.task(task).await?, usize::MAX).await?;
                global.output().show_all(&text, "no steps", |paragraphs| paragraphs.join("\n\n"))
            }
            Some(Action::Steps { task } | Action::Records { task }) => {
                durable::print_records(&client, global, task).await
            }
            Some(Action::Watch(watch)) => watch.run(&client, global).await,
            Some(Action::Signal(signal)) => signal.run(&client, global).await,
            Some(Action::Set(set)) => set.run(&client, global).await,
            Some(Action::Cancel(tasks)) => {
                tasks.run(global, |task| client.cancel(task), TaskAction::Cancel, |_| {}).await
            }
            Some(Action::Retry(retry)) => retry.run(&client, global).await,
            Some(Action::RunNow(tasks)) => {
                tasks.run(global, |task| client.run_now(task), TaskAction::RunNow, |_| {}).await
            }
            Some(Action::Delete(tasks)) => tasks.delete(global).await,
            Some(Action::Copy(tasks)) => tasks.run(global, TaskAction::Copy, |_| {}).await,
            Some(Action::Move { tasks, to, from, occurrence, records }) => {
                tasks
                    .run(global, TaskAction::Move, |it| {
                        (it.to, it.records) = (to, records.choice());
                        (it.from_step, it.occurrence) = (from, occurrence);
                    })
                    .await
            }
        }
    }
}

impl List {
    async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let state = self.filter.state;
        let mut query = TasksQuery {
            payload: self.payload,
            order: self.newest.then_some(TaskOrder::Newest),
            ..self.filter.into_filter().into()
        };
        let mut widths = Vec::new();
        loop {
            let tasks = next_tasks(client, &mut query, self.limit).await?;
            if widths.is_empty() || !tasks.is_empty() {
                let text = |tasks: &[_]| table(tasks, state).into_part(&mut widths);
                global.output().show_all(&tasks, "no tasks match", text)?;
            }
            if query.page_token.is_none() {
                return Ok(());
            }
            if !self.all {
                eprintln!("more tasks match; use --all to list them");
                return Ok(());
            }
        }
    }
}

/// Formats a task as JSON without its last error, followed by the lines of that error.
fn with_error_as_text(task: &Document<TaskDocument>) -> String {
    let Some(error) = &task.last_error else { return indent(task.json()) };
    let fields = to_json(&task.fields().without(&["last_error"]));
    format!("{}\n\nLast error:\n{}", indent(&fields), error_text(error))
}

/// Replaces the envelopes in the text of a task with their descriptions.
fn with_descriptions(text: String, task: &TaskDocument) -> String {
    let progress = task.report.as_ref().and_then(|it| it.progress.as_ref());
    let values = task.payload.iter().chain(&task.result).chain(progress).map(|it| it.get());
    let values = values.filter_map(|it| Some((it, Envelope::of_json(it.as_bytes())?)));
    let log = task.report.iter().flat_map(|it| &it.log);
    let lines = log.filter_map(|it| Some((it.as_str(), Envelope::of_line(it)?)));
    values.chain(lines).fold(text, |text, (old, envelope)| text.replace(old, &envelope.to_string()))
}

/// Returns the next `count` tasks, or fewer at the end of the list. May send several requests,
/// because a page with large payloads can have fewer tasks than requested even if more follow.
async fn next_tasks(
    client: &Client,
    query: &mut TasksQuery,
    count: usize,
) -> Result<Vec<Document<TaskDocument>>, Failure> {
    let mut tasks = Vec::new();
    loop {
        query.limit = Some((count - tasks.len()).min(limits::PAGE_MAX));
        let page = fetch(client.tasks(query)).await?;
        tasks.extend(page.items("tasks")?);
        if let Some(since) = page.complete_since.filter(|_| query.page_token.is_none()) {
            eprintln!("a full disk has removed tasks that finished before {since}");
        }
        if page.skips_sealed && query.page_token.is_none() {
            eprintln!(
                "the search cannot read sealed values, so it may miss tasks of sealed queues"
            );
        }
        query.page_token = page.next_page_token.clone();
        if tasks.len() >= count || query.page_token.is_none() {
            return Ok(tasks);
        }
    }
}
