use clap::Args;
use ferry_api::{KeyDocument, TaskFilter};
use ferry_types::{FailureId, QueueName};

use crate::arguments::Global;
use crate::command::failures::point_to_dead_letters;
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{self, Table, cell};

#[derive(Debug, Args)]
pub(super) struct Keys {
    /// Queue name
    queue: QueueName,
    /// Only this key
    key: Option<String>,
    /// Count only tasks of this type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Count only tasks whose last error belongs to this row of `ferry failures`
    #[arg(long, value_name = "ID")]
    failure: Option<FailureId>,
    /// Maximum number of keys
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

impl Keys {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { queue, key, task_type, failure, limit } = self;
        let (client, filter) =
            (global.client()?, TaskFilter { key, task_type, failure, ..TaskFilter::default() });
        let list = fetch(client.keys(&queue, filter.clone(), limit)).await?;
        global.output().show_all(&list.items("keys")?, "no task with a key matches", table)?;
        point_to_dead_letters(&client, TaskFilter { queue: Some(queue), ..filter }).await;
        if list.partly_counted {
            eprintln!("there are too many tasks or keys to count all; name a key, or use --type");
        }
        Ok(())
    }
}

fn table(keys: &[Document<KeyDocument>]) -> String {
    let headings = ["KEY", "WAITING", "LEASED", "RETRYING", "DEAD", "OLDEST", "AGE", "LIMITS"];
    let mut table = Table::new(&headings);
    for key in keys {
        let tasks = key.counts;
        let limits = key.limits.iter().map(|it| it.as_str());
        let limits: Vec<_> = key.paused.then_some("paused").into_iter().chain(limits).collect();
        table.row(vec![
            key.key.clone(),
            (tasks.scheduled + tasks.blocked + tasks.ready).to_string(),
            tasks.leased.to_string(),
            tasks.retrying.to_string(),
            tasks.dead.to_string(),
            cell(key.oldest_task),
            cell(key.oldest_enqueued_at.map(|at| output::age(output::now().saturating_since(at)))),
            cell(Some(limits.join(", ")).filter(|text| !text.is_empty())),
        ]);
    }
    table.into_text()
}
