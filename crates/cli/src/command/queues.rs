mod keys;
mod prefix;
mod settings;
mod table;

use clap::builder::PossibleValue;
use clap::{Args, Subcommand, ValueEnum};
use ferry_api::{
    Code, MoveRequest, PageQuery, PurgedState, QueueDocument, QueueSettings, RedriveRequest,
    TaskFilter,
};
use ferry_client::{Client, Error};
use ferry_types::QueueName;
use serde::Deserialize;

use super::Filter;
use super::records::{RecordsOption, skipped};
use crate::arguments::{self, Global};
use crate::document::{Document, fetch, indent};
use crate::failure::Failure;
use crate::output::{self, confirm};
use settings::Settings;
pub(crate) use table::count_columns;
use table::table;

/// List, configure, pause, purge and delete queues
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry queues
  ferry queues put mail --max-attempts 5 --lease 1m
  ferry queues set mail --rate 100/m --reset max-tasks
  ferry queues pause mail
  ferry queues pause mail --key acme
  ferry queues keys mail
  ferry queues redrive mail --error timeout --dry-run
  ferry queues purge mail dead
  ferry queues delete mail --force
  ferry queues delete --prefix pr-42 --force")]
pub(crate) struct Queues {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all queues (default)
    List,
    /// Show a queue and its settings
    Show {
        /// Queue name
        queue: QueueName,
    },
    /// Create a queue, or change some settings of an existing one
    Put(Box<Put>),
    /// Change some settings of a queue and keep the others
    Set(Box<Set>),
    /// Stop handing out tasks; producers and running tasks are not affected
    Pause {
        /// Queue name
        queue: QueueName,
        /// Only the tasks with this key
        #[arg(long)]
        key: Option<String>,
    },
    /// Resume a paused queue
    Resume {
        /// Queue name
        #[arg(required_unless_present = "all")]
        queue: Option<QueueName>,
        /// Resume this paused key instead
        #[arg(long, conflicts_with = "all")]
        key: Option<String>,
        /// Resume every paused queue; paused keys stay paused
        #[arg(long, conflicts_with = "queue")]
        all: bool,
        /// With --all, leave these queues paused; separated by commas
        #[arg(long, value_name = "QUEUE", value_delimiter = ',', conflicts_with = "queue")]
        except: Vec<QueueName>,
    },
    /// Count the unfinished and dead tasks of a queue by key; paused keys come first, then the largest
    Keys(keys::Keys),
    /// Remove tasks from a queue; leased tasks stay
    Purge(Purge),
    /// Make dead tasks ready again and reset their attempts
    Redrive(Redrive),
    /// Move tasks to another queue, or from a dead-letter queue back to their own
    #[command(mut_arg("queue", |arg| arg.hide(true)))]
    Move {
        /// Queue name
        #[arg(value_name = "QUEUE")]
        source: QueueName,
        #[command(flatten)]
        filter: Box<Filter>,
        /// Move this number of tasks a second, and go on after the command has ended; 0 ends such a move
        #[arg(long, value_name = "N")]
        per_second: Option<u32>,
        /// Queue to which the tasks move [default: the one in which each has died]
        #[arg(long, value_name = "QUEUE")]
        to: Option<QueueName>,
        /// Maximum number of tasks, oldest first [default: all]
        #[arg(long, value_name = "N")]
        max: Option<u64>,
        #[command(flatten)]
        records: RecordsOption,
    },
    /// Delete a queue that has no unfinished or dead tasks
    Delete {
        /// Queue name
        #[arg(required_unless_present = "prefix")]
        queue: Option<QueueName>,
        /// Delete all queues that begin with this prefix and a dot, with their schedules and limits
        #[arg(long, conflicts_with = "queue", value_parser = prefix::with_dot)]
        prefix: Option<String>,
        /// Delete the queue together with its tasks; tasks of other queues that wait for them are
        /// cancelled
        #[arg(long)]
        force: bool,
    },
}

impl Queues {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.client()?, global.output());
        match self.action.unwrap_or(Action::List) {
            Action::List => {
                let page = |page: &PageQuery| client.queues(page);
                output.show_pages(page, "queues", "no queues", table).await
            }
            Action::Show { queue } => output.show_response(client.queue(&queue)).await,
            Action::Put(put) => put.run(global).await,
            Action::Set(set) => set.run(global).await,
            Action::Keys(keys) => keys.run(global).await,
            Action::Pause { queue, key: Some(key) } => {
                let done = format!("paused the key {key} in {queue}; running tasks continue");
                confirm(client.pause_key(&queue, &key), done).await
            }
            Action::Resume { queue: Some(queue), key: Some(key), .. } => {
                confirm(
                    client.resume_key(&queue, &key),
                    format!("resumed the key {key} in {queue}"),
                )
                .await
            }
            Action::Pause { queue, key: None } => {
                let paused = fetch(client.pause_queue(&queue)).await?;
                output.show(&paused, |_| format!("paused {queue}; running tasks continue"))
            }
            Action::Resume { queue, except, .. } => {
                let queues = match queue {
                    Some(queue) => vec![queue],
                    None => paused_queues(&client).await?,
                };
                for queue in queues.into_iter().filter(|it| !except.contains(it)) {
                    let resumed = fetch(client.resume_queue(&queue)).await?;
                    output.show(&resumed, |_| format!("resumed {queue}"))?;
                }
                Ok(())
            }
            Action::Purge(purge) => purge.run(global).await,
            Action::Redrive(redrive) => redrive.run(global).await,
            Action::Move { source: queue, filter, per_second, to, max, records } => {
                let mut request = MoveRequest::default();
                (request.to, request.max, request.records) = (to, max, records.choice());
                (request.filter, request.per_second) = (filter.into_filter(), per_second);
                let moved = fetch(global.bulk_client().await?.move_tasks(&queue, &request)).await?;
                let stopped = match moved.stopped {
                    _ if per_second > Some(0) => " so far; the move goes on",
                    None => "",
                    Some(ferry_api::Code::Forbidden) => {
                        "; tasks for queues that the API key may not use stayed"
                    }
                    Some(_) => "; tasks for a full queue stayed",
                };
                output.show(&moved, |moved| {
                    format!(
                        "moved {}{stopped}{}",
                        output::tasks(moved.moved),
                        skipped(moved.skipped)
                    )
                })
            }
            Action::Delete { queue: Some(queue), force, .. } => {
                delete(&client, &queue, force).await
            }
            Action::Delete { queue: None, prefix, force } => {
                let prefix = prefix.expect("the command line requires a queue or a prefix");
                prefix::delete(&client, &prefix, force).await
            }
        }
    }
}

async fn delete(client: &Client, queue: &QueueName, force: bool) -> Result<(), Failure> {
    // The counts only add to the message, so the deletion does not depend on them.
    let before = if force { fetch(client.queue(queue)).await.ok() } else { None };
    let count = before.map_or(0, |before| {
        let tasks = &before.counts;
        tasks.scheduled + tasks.blocked + tasks.ready + tasks.leased + tasks.retrying + tasks.dead
    });
    let done = match count {
        0 => format!("deleted queue {queue}"),
        _ => format!(
            "deleted queue {queue} with {} unfinished or dead; any dependants in other queues are \
             cancelled, unless they run on failure",
            output::tasks(count)
        ),
    };
    confirm(client.delete_queue(queue, force), done).await
}

async fn paused_queues(client: &Client) -> Result<Vec<QueueName>, Failure> {
    let queues: Vec<Document<QueueDocument>> =
        output::fetch_pages(|page| client.queues(page), "queues").await?;
    Ok(queues.iter().filter(|queue| queue.paused).map(|queue| queue.queue.clone()).collect())
}

/// Formats the settings of a queue that was changed.
fn settings_text(queue: &Document<QueueDocument>) -> String {
    queue.fields().get("settings").map(indent).unwrap_or_default()
}

#[derive(Debug, Args)]
struct Put {
    /// Queue name
    queue: QueueName,
    #[command(flatten)]
    settings: Settings,
}

impl Put {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, given) = (global.client()?, self.settings.named());
        let settings = QueueSettings::deserialize(&given)
            .map_err(|error| Failure::new(format!("the settings are not valid: {error}")))?;
        let queue = match fetch(client.change_queue(&self.queue, &given)).await {
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                fetch(client.put_queue(&self.queue, &settings)).await?
            }
            changed => changed?,
        };
        global.output().show(&queue, settings_text)
    }
}

#[derive(Debug, Args)]
#[command(mut_args = settings::without_default)]
struct Set {
    /// Queue name
    queue: QueueName,
    #[command(flatten)]
    settings: Settings,
    /// Reset a setting to its default, for example max-tasks; repeatable
    #[arg(long, value_name = "SETTING")]
    reset: Vec<String>,
    /// Allow a shorter retention that deletes tasks at once
    #[arg(long)]
    force: bool,
}

impl Set {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let changes = settings::with_resets(&self.settings.named(), &self.reset)?;
        let change = if self.force { Client::force_queue_change } else { Client::change_queue };
        let queue = match fetch(change(&global.client()?, &self.queue, &changes)).await {
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                return Err(Failure::new(format!(
                    "the queue {0} does not exist; check its name, or create it with `ferry queues put {0}`",
                    self.queue
                )));
            }
            changed => changed?,
        };
        global.output().show(&queue, settings_text)
    }
}

#[derive(Debug, Args)]
struct Purge {
    /// Queue name
    queue: QueueName,
    /// Tasks to remove
    state: State,
}

/// [`PurgedState`] as a command line value.
#[derive(Clone, Copy, Debug)]
struct State(PurgedState);

impl ValueEnum for State {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self(PurgedState::Ready), Self(PurgedState::Dead), Self(PurgedState::All)]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(match self.0 {
            PurgedState::Ready => PossibleValue::new("ready").help("Tasks that are ready to run"),
            PurgedState::Dead => {
                PossibleValue::new("dead").help("Tasks that failed and will not be retried")
            }
            PurgedState::All => PossibleValue::new("all")
                .help("All tasks that are not leased, including finished ones and their results"),
        })
    }
}

impl Purge {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.bulk_client().await?;
        let purged = fetch(client.purge(&self.queue, self.state.0)).await?;
        let (count, skipped) = (output::tasks(purged.purged), skipped(purged.skipped));
        let text = |_: &_| format!("removed {count} from {}{skipped}", self.queue);
        global.output().show(&purged, text)
    }
}

#[derive(Debug, Args)]
struct Redrive {
    /// Queue name
    queue: QueueName,
    /// Only tasks of this type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Only tasks with this key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Only tasks with this label; repeatable
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = arguments::label)]
    labels: Vec<(String, String)>,
    /// Only tasks whose last error contains this text
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    /// Maximum number of tasks, oldest first [default: all]
    #[arg(long, value_name = "N")]
    max: Option<u64>,
    /// Count the matching tasks without changing them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    records: RecordsOption,
}

impl Redrive {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { queue, task_type, key, labels, error, max, dry_run, records } = self;
        let labels = labels.into_iter().collect();
        let filter = TaskFilter { task_type, key, labels, error, ..TaskFilter::default() };
        let client = global.bulk_client().await?;
        let request = RedriveRequest { filter, max, dry_run, records: records.choice() };
        let redriven = fetch(client.redrive(&queue, &request)).await?;
        let verb = if dry_run { "would redrive" } else { "redrove" };
        let (count, skipped) = (output::tasks(redriven.redriven), skipped(redriven.skipped));
        let text = |_: &_| format!("{verb} {count} in {queue}{skipped}");
        global.output().show(&redriven, text)
    }
}
