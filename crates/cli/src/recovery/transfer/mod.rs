//! `ferry import`, and the format that it shares with `ferry export`.

mod checks;
mod file;
pub(super) mod lines;
mod plan;
mod queues;
mod records;
mod steps;

use std::path::PathBuf;

use clap::Args;
use ferry_client::Client;
use ferry_types::{IdempotencyKey, QueueName};
use serde::Serialize;
use sha2::Digest;

use self::checks::{
    check_dependencies, check_parents, check_relations, check_workflows, warn_of_failures,
};
use self::file::ExportFile;
use self::plan::Plan;
use self::queues::{Settings, plan_queues};
use self::steps::Steps;
use super::{counted, progress_bar, until_interrupted};
use crate::arguments::Global;
use crate::failure::Failure;
use crate::output;

/// Add the unfinished and dead tasks of an export to a cluster
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry import mail.jsonl
  ferry export mail --from monday.ferry | ferry import -

Tasks get new ids. Those that the cluster has, as originals or from another import, are skipped. If
an import is interrupted, repeat the command within 30 days: it continues without duplicates. It needs
the permission manage.")]
pub(crate) struct Import {
    /// File that `ferry export` has written, or - for stdin
    file: PathBuf,
    /// Add all tasks to this queue instead of their own
    #[arg(long, value_name = "QUEUE")]
    into: Option<QueueName>,
    /// For existing queues whose settings differ from the file [default: keep them, but stop at a
    /// queue with default settings that lacks a limit or the pause of the file]
    #[arg(long, value_name = "ACTION")]
    settings: Option<Settings>,
    /// Check the file and count its tasks without importing them
    #[arg(long)]
    dry_run: bool,
    /// Import tasks that would lose dependencies, their results, children, or the steps that they
    /// undo; unfinished children are recorded as deleted
    #[arg(long)]
    drop_missing_dependencies: bool,
    /// Import a file once more that was imported before; use a new number each time
    #[arg(long, value_name = "N")]
    again: Option<u64>,
}

/// The number of tasks by outcome.
#[derive(Default, Serialize)]
struct Totals {
    imported: u64,
    /// Imported by an earlier run of the command.
    imported_earlier: u64,
    /// Still in the cluster, or their unique keys are taken.
    existing: u64,
    finished: u64,
}

impl Import {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut file = ExportFile::open(&self.file)?;
        let spinner = progress_bar(None, "{spinner} checking the file");
        let plan = Plan::read(&mut file)?;
        drop(spinner);
        let client = global.bulk_client().await?;
        if !self.drop_missing_dependencies {
            check_dependencies(&client, &plan).await?;
            check_parents(&client, &plan, self.into.as_ref()).await?;
            check_relations(&plan)?;
            check_workflows(&client, &plan).await?;
        }
        let mut steps = Steps::new(file, &plan, self.into.clone())?;
        steps.check_workflows()?;
        let queues = plan_queues(&client, &plan, self.into.as_ref(), self.settings).await?;
        warn_of_failures(&client, &plan, self.into.as_ref()).await?;
        let mut totals = Totals { finished: plan.finished, ..Totals::default() };
        if self.dry_run {
            totals.imported = plan.imported.len() as u64;
            return global.output().show(&totals, |totals| totals.text("would import up to"));
        }
        for queue in queues {
            queue.apply(&client).await?;
        }
        let sent = until_interrupted(Box::pin(self.send(&client, &plan, steps, &mut totals))).await;
        if sent.is_err() && totals.imported + totals.imported_earlier > 0 {
            let count = output::tasks(totals.imported + totals.imported_earlier);
            eprintln!("{count} imported so far; repeat the command to continue");
        }
        sent?;
        global.output().show(&totals, |totals| totals.text("imported"))
    }

    async fn send(
        &self,
        client: &Client,
        plan: &Plan,
        mut steps: Steps<'_>,
        totals: &mut Totals,
    ) -> Result<(), Failure> {
        let into = self.into.as_ref().map_or("", QueueName::as_str);
        let again = self.again.map(|number| number.to_string()).unwrap_or_default();
        let hash = plan.hash.clone().chain_update(format!(" {into} {again}")).finalize();
        let name: String = hash[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        let template = "{spinner} {bar:30} {human_pos} of {human_len} tasks";
        let bar = progress_bar(Some(plan.imported.len() as u64), template);
        let mut next = steps.next();
        for number in 0.. {
            let Some(tasks) = next? else { break };
            let request = steps.request(&tasks);
            let key: IdempotencyKey = format!("{name}-{number}").parse().expect("the key is valid");
            let response = tokio::spawn(client.import_tasks(&request).key(key).into_future());
            next = steps.next();
            let response = response.await.expect("a request does not panic")?;
            steps.record(&request, &response);
            let existing = response.tasks.iter().filter(|task| task.existed).count() as u64;
            let added = response.tasks.len() as u64 - existing;
            totals.existing += existing;
            *if response.replayed { &mut totals.imported_earlier } else { &mut totals.imported } +=
                added;
            bar.inc(added + existing);
        }
        Ok(())
    }
}

impl Totals {
    fn text(&self, verb: &str) -> String {
        let skipped = [
            (
                self.imported_earlier,
                "that this file has imported before; --again with a new number imports them once more",
            ),
            (self.existing, "that the cluster already has, or whose unique key is taken"),
            (self.finished, "that had succeeded, expired or been cancelled"),
        ];
        let line = |(count, why)| {
            (count > 0).then(|| format!("\nskipped {} {why}", counted(count, "task")))
        };
        let skipped: String = skipped.into_iter().filter_map(line).collect();
        format!("{verb} {}{skipped}", output::tasks(self.imported))
    }
}
