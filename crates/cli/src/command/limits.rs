use clap::{ArgGroup, Args, Subcommand};
use ferry_api::{Code, LimitDocument, LimitMatch, LimitSettings, PageQuery};
use ferry_types::values::Frequency;
use ferry_types::{LimitName, QueueName};
use serde_json::value::RawValue;

use crate::arguments::{self, Global, RateLimit};
use crate::document::{Document, Fields, fields_if_found, write_back};
use crate::failure::Failure;
use crate::output::{Table, cell, confirm};

/// List, set and delete concurrency and rate limits
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry limits
  ferry limits put smtp --type send --max-concurrency 20
  ferry limits put tenant-7 --queue mail --key tenant-7 --rate 100/m --burst 10
  ferry limits delete smtp")]
pub(crate) struct Limits {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all limits (default)
    List,
    /// Show a limit
    Show {
        /// Limit name
        limit: LimitName,
    },
    /// Create a limit, or change an existing one; an omitted concurrency, rate or burst stays
    Put(Put),
    /// Delete a limit
    Delete {
        /// Limit name
        limit: LimitName,
    },
}

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("match").args(["queue", "key", "task_type"]).required(true).multiple(true)
)]
struct Put {
    /// Limit name
    limit: LimitName,
    /// Apply to tasks of this queue
    #[arg(long)]
    queue: Option<QueueName>,
    /// Apply to tasks with this key
    #[arg(long)]
    key: Option<String>,
    /// Apply to tasks of this type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Maximum number of matching tasks leased at a time, across all queues [default: unlimited]
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u64>,
    /// Maximum rate at which matching tasks are leased, such as 5/s or 1/h [default: unlimited]
    #[arg(long, value_name = "RATE", value_parser = arguments::rate)]
    rate: Option<RateLimit>,
    /// Maximum number of tasks leased at once after an idle period [default: one second's worth]
    #[arg(long, value_name = "N", requires = "rate")]
    burst: Option<u64>,
}

impl Limits {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.client()?, global.output());
        match self.action.unwrap_or(Action::List) {
            Action::List => {
                let page = |page: &PageQuery| client.limits(page);
                output.show_pages(page, "limits", "no limits", table).await
            }
            Action::Show { limit } => output.show_response(client.limit(&limit)).await,
            Action::Put(put) => {
                let stored = fields_if_found(client.limit(&put.limit), Code::LimitNotFound).await?;
                let request = || client.put_limit(&put.limit, &LimitSettings::default());
                output.show_indented(&write_back(request, put.over(stored)).await?)
            }
            Action::Delete { limit } => {
                confirm(client.delete_limit(&limit), format!("deleted limit {limit}")).await
            }
        }
    }
}

impl Put {
    /// Returns the stored settings with the given ones in their place.
    fn over(&self, stored: Fields) -> Fields {
        let scope = LimitMatch {
            queue: self.queue.clone(),
            key: self.key.clone(),
            task_type: self.task_type.clone(),
        };
        let mut rate = Fields::of(stored.get("rate").unwrap_or(RawValue::NULL));
        rate.set_if_given("per_second", self.rate.map(|it| it.with_burst(None).per_second));
        rate.set_if_given("burst", self.burst);
        let mut settings = stored.without(&["limit", "leased"]);
        settings.set("match", &scope);
        settings.set_if_given("max_concurrency", self.max_concurrency);
        settings.set_if_given("rate", self.rate.map(|_| rate));
        settings
    }
}

fn table(limits: &[Document<LimitDocument>]) -> String {
    let headings = ["LIMIT", "QUEUE", "KEY", "TYPE", "LEASED", "MAX CONCURRENCY", "RATE", "BURST"];
    let mut table = Table::new(&headings);
    for document in limits {
        let LimitDocument { limit, scope, max_concurrency, rate, paused, leased } = &**document;
        table.row(vec![
            limit.to_string(),
            cell(scope.queue.as_ref()),
            cell(scope.key.as_ref()),
            cell(scope.task_type.as_ref()),
            leased.to_string(),
            if *paused { "paused".into() } else { cell(*max_concurrency) },
            cell(rate.and_then(|rate| Frequency::from_per_second(rate.per_second))),
            cell(rate.and_then(|rate| rate.burst)),
        ]);
    }
    table.into_text()
}
