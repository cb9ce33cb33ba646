mod table;

use clap::builder::PossibleValue;
use clap::{Args, Subcommand, ValueEnum};
use ferry_api::{
    AssignPolicy, Code, PageQuery, PurgedState, QueueDocument, QueueSettings, RedriveRequest,
    TaskFilter,
};
use ferry_client::{Client, Error};
use ferry_types::QueueName;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::arguments::{self, Global};
use crate::document::{Document, fetch, indent};
use crate::failure::Failure;
use crate::output::{self, confirm};
pub(crate) use table::count_columns;
use table::table;

/// List, configure, pause, purge and delete queues
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry queues
  ferry queues put mail --max-attempts 5 --lease-ms 60000
  ferry queues set mail --rate 20 --reset max-tasks
  ferry queues pause mail
  ferry queues redrive mail --error timeout --dry-run
  ferry queues purge mail dead
  ferry queues delete mail --force")]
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
    /// Create a queue or replace its settings; omitted settings are reset to their defaults
    Put(Box<Put>),
    /// Change some settings of a queue and keep the others
    Set(Box<Set>),
    /// Stop handing out tasks; producers and running tasks are not affected
    Pause {
        /// Queue name
        queue: QueueName,
    },
    /// Resume a paused queue
    Resume {
        /// Queue name
        #[arg(required_unless_present = "all")]
        queue: Option<QueueName>,
        /// Resume every paused queue
        #[arg(long, conflicts_with = "queue")]
        all: bool,
    },
    /// Remove tasks from a queue; leased tasks stay
    Purge(Purge),
    /// Make dead tasks ready again and reset their attempts
    Redrive(Redrive),
    /// Delete a queue that has no unfinished or dead tasks
    Delete {
        /// Queue name
        queue: QueueName,
        /// Delete the queue together with its tasks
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
            Action::Pause { queue } => {
                let paused = fetch(client.pause_queue(&queue)).await?;
                output.show(&paused, |_| format!("paused {queue}; running tasks continue"))
            }
            Action::Resume { queue, .. } => {
                let queues = match queue {
                    Some(queue) => vec![queue],
                    None => paused_queues(&client).await?,
                };
                for queue in queues {
                    let resumed = fetch(client.resume_queue(&queue)).await?;
                    output.show(&resumed, |_| format!("resumed {queue}"))?;
                }
                Ok(())
            }
            Action::Purge(purge) => purge.run(global).await,
            Action::Redrive(redrive) => redrive.run(global).await,
            Action::Delete { queue, force } => {
                confirm(client.delete_queue(&queue, force), format!("deleted queue {queue}")).await
            }
        }
    }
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
        let before = match fetch(client.queue(&self.queue)).await {
            Ok(queue) => Some(queue.part::<Value>("settings")?),
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => None,
            Err(error) => return Err(error.into()),
        };
        let queue = fetch(client.put_queue(&self.queue, &settings)).await?;
        let after = queue.part::<Value>("settings")?;
        let reset = before.map(|before| reset_settings(&before, &after, &given));
        if let Some(reset) = reset.filter(|reset| !reset.is_empty()) {
            let reset = reset.join(", ");
            eprintln!("reset to defaults: {reset}; `ferry queues set` keeps other settings");
        }
        global.output().show(&queue, settings_text)
    }
}

/// Lists the settings that have changed although the command line does not name them.
fn reset_settings(before: &Value, after: &Value, given: &Value) -> Vec<String> {
    let Value::Object(fields) = before else { return Vec::new() };
    let mut reset = Vec::new();
    for (name, old) in fields {
        if old.is_object() && after[name].is_object() {
            let nested = reset_settings(old, &after[name], &given[name]);
            reset.extend(nested.into_iter().map(|setting| format!("{name}.{setting}")));
        } else if given[name].is_null() && after[name] != *old {
            reset.push(format!("{name} (was {old})"));
        }
    }
    reset
}

#[derive(Debug, Args)]
struct Set {
    /// Queue name
    queue: QueueName,
    #[command(flatten)]
    settings: Settings,
    /// Reset a setting to its default, for example max_tasks; repeatable
    #[arg(long, value_name = "SETTING")]
    reset: Vec<String>,
}

impl Set {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut changes = self.settings.named();
        for setting in self.reset {
            changes[setting.replace('-', "_")] = Value::Null;
        }
        let queue = fetch(global.client()?.change_queue(&self.queue, &changes)).await?;
        global.output().show(&queue, settings_text)
    }
}

/// The settings that the command line names.
#[derive(Debug, Args)]
struct Settings {
    /// Lease duration in milliseconds [default: 30000]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Failed attempts before a task is dead; 0 means unlimited [default: 25]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// Lost leases before a task is dead; 0 means unlimited [default: 25]
    #[arg(long, value_name = "N")]
    max_lost_leases: Option<u32>,
    /// Maximum duration of an attempt, such as 10m [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    time_limit_ms: Option<u64>,
    /// Backoff after the first failed attempt, in milliseconds [default: 1000]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    retry_initial_ms: Option<u64>,
    /// Factor by which the backoff grows with each attempt [default: 2]
    #[arg(long, value_name = "X")]
    retry_multiplier: Option<f64>,
    /// Maximum backoff before jitter, in milliseconds [default: 3600000]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    retry_max_ms: Option<u64>,
    /// Random part of the backoff, from 0 (none) to 1 [default: 0.1]
    #[arg(long, value_name = "X")]
    retry_jitter: Option<f64>,
    /// Maximum number of unfinished tasks [default: unlimited]
    #[arg(long, value_name = "N")]
    max_tasks: Option<u64>,
    /// Maximum size of all unfinished tasks in bytes [default: unlimited]
    #[arg(long, value_name = "N")]
    max_bytes: Option<u64>,
    /// Time to live in milliseconds, counted from when a task is due [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    ttl_ms: Option<u64>,
    /// Time to keep succeeded, cancelled and expired tasks, in milliseconds [default: 3600000]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    result_retention_ms: Option<u64>,
    /// Time to keep dead tasks, in milliseconds [default: forever]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    dead_retention_ms: Option<u64>,
    /// Maximum number of leased tasks [default: unlimited]
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u64>,
    /// Maximum number of tasks leased per second [default: unlimited]
    #[arg(long, value_name = "X")]
    rate: Option<f64>,
    /// Maximum number of tasks leased at once after an idle period [default: one second's worth]
    #[arg(long, value_name = "N", requires = "rate")]
    burst: Option<u64>,
    /// Maximum number of leased tasks with the same key [default: 1; unlimited in a fair queue]
    #[arg(long, value_name = "N")]
    key_concurrency: Option<u64>,
    /// Make the queue fair: keys take turns, regardless of the priority and age of their tasks
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    fair: Option<bool>,
    /// Assignment policy: pull, least_loaded, best_fit, or spread=LABEL [default: pull]
    #[arg(long, value_name = "POLICY", value_parser = assign_policy)]
    assign: Option<AssignPolicy>,
}

impl Settings {
    /// Returns the settings that were given as JSON.
    fn named(&self) -> Value {
        let mut settings = json!({
            "lease_ms": self.lease_ms,
            "max_attempts": self.max_attempts,
            "max_lost_leases": self.max_lost_leases,
            "time_limit_ms": self.time_limit_ms,
            "retry": {
                "initial_ms": self.retry_initial_ms,
                "multiplier": self.retry_multiplier,
                "max_ms": self.retry_max_ms,
                "jitter": self.retry_jitter,
            },
            "max_tasks": self.max_tasks,
            "max_bytes": self.max_bytes,
            "ttl_ms": self.ttl_ms,
            "result_retention_ms": self.result_retention_ms,
            "dead_retention_ms": self.dead_retention_ms,
            "max_concurrency": self.max_concurrency,
            "rate": { "per_second": self.rate, "burst": self.burst },
            "key_concurrency": self.key_concurrency,
            "fair": self.fair,
            "assign": self.assign,
        });
        remove_missing(&mut settings);
        settings
    }
}

/// Removes fields that are `null`, and objects that have no other fields.
fn remove_missing(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(remove_missing);
        fields.retain(|_, value| !value.is_null() && *value != json!({}));
    }
}

fn assign_policy(text: &str) -> Result<AssignPolicy, String> {
    match text {
        "pull" => Ok(AssignPolicy::Pull),
        "least_loaded" => Ok(AssignPolicy::LeastLoaded),
        "best_fit" => Ok(AssignPolicy::BestFit),
        _ => match text.strip_prefix("spread=") {
            Some(label) if !label.is_empty() => Ok(AssignPolicy::Spread(label.to_owned())),
            _ => Err("must be pull, least_loaded, best_fit, or spread=LABEL".to_owned()),
        },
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
        let text = |_: &_| format!("removed {} from {}", output::tasks(purged.purged), self.queue);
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
}

impl Redrive {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { queue, task_type, key, labels, error, max, dry_run } = self;
        let labels = labels.into_iter().collect();
        let filter = TaskFilter { task_type, key, labels, error, ..TaskFilter::default() };
        let client = global.bulk_client().await?;
        let redriven =
            fetch(client.redrive(&queue, &RedriveRequest { filter, max, dry_run })).await?;
        let verb = if dry_run { "would redrive" } else { "redrove" };
        let text = |_: &_| format!("{verb} {} in {queue}", output::tasks(redriven.redriven));
        global.output().show(&redriven, text)
    }
}
