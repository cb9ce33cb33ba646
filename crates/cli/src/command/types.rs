use clap::Args;
use ferry_api::{Period, TypeFigures, TypesQuery};
use ferry_dashboard::format::{decimal, duration};
use ferry_types::QueueName;

use crate::arguments::Global;
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{Table, cell};

/// Show the rate, failures, waiting and running times of each task type
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry types
  ferry types --queue mail --period 30d

Types that have become slow or have begun to fail come first. Times are the median and the 95th percentile.")]
pub(crate) struct Types {
    /// Only the types of this queue
    #[arg(long)]
    queue: Option<QueueName>,
    /// Period that the figures cover: 1h, 1d or 30d
    #[arg(long, default_value = "1h", value_parser = crate::history::period)]
    period: Period,
}

impl Types {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut query = TypesQuery::default();
        (query.queue, query.period) = (self.queue, Some(self.period));
        let list = fetch(global.client()?.types(&query)).await?;
        global.output().show_all(&list.items("types")?, "no task has run in this time", table)?;
        if !global.output().json {
            eprintln!("the node that answers has measured for {}", duration(list.measured_ms));
        }
        Ok(())
    }
}

fn table(types: &[Document<TypeFigures>]) -> String {
    let mut table = Table::new(&[
        "QUEUE",
        "TYPE",
        "RATE",
        "SUCCEEDED",
        "FAILED",
        "WAIT",
        "P95",
        "RUN",
        "P95",
        "CHANGE",
    ]);
    for it in types {
        let name = if it.other { "(other)".into() } else { cell(it.task_type.as_ref()) };
        let mut row = vec![it.queue.to_string(), name, format!("{}/s", decimal(it.per_second))];
        row.extend([it.succeeded, it.failed].map(|count| count.to_string()));
        for times in [it.wait, it.run] {
            let both = [times.map(|it| it.p50_ms), times.map(|it| it.p95_ms)];
            row.extend(both.map(|millis| cell(millis.map(|millis| duration(millis.into())))));
        }
        let failing = it.failing.map(|it| format!("fails {} % → {} %", it.earlier, it.latest));
        let slower = it.slower.map(|it| {
            format!("runs {} → {}", duration(it.earlier.into()), duration(it.latest.into()))
        });
        row.push(Vec::from_iter(failing.into_iter().chain(slower)).join(", "));
        table.row(row);
    }
    table.into_text()
}
