use clap::{Args, Subcommand};
use ferry_api::{PageQuery, WorkerDocument};
use ferry_types::WorkerName;

use crate::arguments::Global;
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{self, Table, cell, confirm};

/// List, drain and remove workers
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry workers
  ferry workers show resize-1
  ferry workers drain resize-1     it gets no new tasks
  ferry workers resume resize-1
  ferry workers delete resize-1")]
pub(crate) struct Workers {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all workers that are registered, wait for tasks or have some (default)
    List,
    /// Show a worker and its leases
    Show {
        /// Worker name
        worker: WorkerName,
    },
    /// Lease no new tasks to a worker; running tasks are not affected
    Drain {
        /// Worker name
        worker: WorkerName,
    },
    /// Lease tasks to a draining worker again
    Resume {
        /// Worker name
        worker: WorkerName,
    },
    /// Remove a worker; its leases expire immediately
    Delete {
        /// Worker name
        worker: WorkerName,
    },
}

impl Workers {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.client()?, global.output());
        match self.action.unwrap_or(Action::List) {
            Action::List => {
                let page = |page: &PageQuery| client.workers(page);
                output
                    .show_pages(page, "workers", "no workers are registered or have tasks", table)
                    .await
            }
            Action::Show { worker } => output.show_response(client.worker(&worker)).await,
            Action::Drain { worker } => {
                client.drain_worker(&worker).await?;
                let drained = fetch(client.worker(&worker)).await?;
                if !drained.registered && drained.load.slots == 0 && drained.queues.is_empty() {
                    eprintln!("{worker} is not registered and has no tasks; check its name");
                }
                output.show(&drained, |drained| table(std::slice::from_ref(drained)))
            }
            Action::Resume { worker } => {
                let resumed = fetch(client.resume_worker(&worker)).await?;
                output.show(&resumed, |resumed| table(std::slice::from_ref(resumed)))
            }
            Action::Delete { worker } => {
                confirm(client.delete_worker(&worker), format!("removed worker {worker}")).await
            }
        }
    }
}

fn table(workers: &[Document<WorkerDocument>]) -> String {
    let now = output::now();
    let headings = ["WORKER", "TASKS", "OLDEST TASK", "SLOTS", "RESOURCES USED", "LABELS", "STATE"];
    let mut table = Table::new(&headings);
    for worker in workers {
        let used = |name: &String| worker.load.resources.get(name).copied().unwrap_or(0);
        let resources = worker.resources.iter();
        let resources = resources.map(|(name, total)| format!("{name} {}/{total}", used(name)));
        let labels = worker.labels.iter().map(|(key, value)| format!("{key}={value}"));
        let state = match (worker.draining, worker.registered) {
            (true, _) => "draining",
            (false, true) => "registered",
            (false, false) => "not registered",
        };
        table.row(vec![
            worker.worker.to_string(),
            worker.load.slots.to_string(),
            cell(worker.oldest_lease_at.map(|at| output::age(now.saturating_since(at)))),
            cell(worker.registered.then_some(worker.slots)),
            resources.collect::<Vec<_>>().join(", "),
            labels.collect::<Vec<_>>().join(","),
            state.to_owned(),
        ]);
    }
    table.into_text()
}
