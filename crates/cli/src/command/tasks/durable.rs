//! The durable steps of a task, and signals.

use clap::Args;
use ferry_api::{ChangeTasksRequest, SignalRequest, TaskAction, TaskDocument};
use ferry_client::Client;
use ferry_dashboard::timeline::{Row, Timeline};
use ferry_types::{QueueName, TaskId};

use super::OneOrMany;
use crate::arguments::Global;
use crate::command::records::RecordsOption;
use crate::document::fetch;
use crate::failure::Failure;
use crate::output::{self, Table};
use crate::payload;

/// Number of steps that `ferry tasks show` lists.
pub(super) const SHOWN_MAX: usize = 40;
const BAR_COLUMNS: usize = 16;
const NAME_CHARACTERS_MAX: usize = 32;

#[derive(Debug, Args)]
pub(super) struct Signal {
    /// Task id, or with --queue the unique key of the task
    task: String,
    /// Name of the signal
    name: String,
    /// Its value; text that is not JSON is sent as a JSON string
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    value: Option<String>,
    /// Find the task by its unique key in this queue
    #[arg(long)]
    queue: Option<QueueName>,
}

#[derive(Debug, Args)]
pub(super) struct Retry {
    #[command(flatten)]
    tasks: OneOrMany,
    /// Run this durable step and all later ones again; their calls start new children, with new keys
    #[arg(long, value_name = "STEP")]
    from: Option<String>,
    /// Number of earlier steps with that name: 1 for the step that is listed with #2 [default: 0]
    #[arg(long, value_name = "N", requires = "from")]
    occurrence: Option<u32>,
    #[command(flatten)]
    records: RecordsOption,
}

impl Retry {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let records = self.records.choice();
        if self.tasks.is_one() && self.from.is_some() && records.is_some() {
            return Err(Failure::new("one task needs no --records with --from; leave it out"));
        }
        let one = |task| match (&self.from, records) {
            (Some(step), _) => client.retry_from(task, step, self.occurrence.unwrap_or(0)),
            (None, Some(records)) => client.retry_with(task, records),
            (None, None) => client.retry(task),
        };
        let many = |it: &mut ChangeTasksRequest| {
            (it.records, it.from_step, it.occurrence) =
                (records, self.from.clone(), self.occurrence);
        };
        self.tasks.run(global, one, TaskAction::Retry, many).await
    }
}

impl Signal {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let mut signal = SignalRequest::new(
            self.name,
            self.value.as_deref().map(payload::argument).transpose()?,
        );
        let request = match (&self.queue, self.task.parse()) {
            (Some(queue), _) => {
                signal.unique = Some(self.task);
                client.signal_by_key(queue, &signal)
            }
            (None, Ok(task)) => client.signal(task, &signal),
            (None, Err(_)) => {
                let advice = "for a unique key, add --queue";
                return Err(Failure::new(format!("{:?} is not a task id; {advice}", self.task)));
            }
        };
        global.output().show(&fetch(request).await?, |sent| {
            format!("sent the signal to {}, which is {}", sent.task, sent.word("state"))
        })
    }
}

/// Prints the records of a task, one on each line.
pub(super) async fn print_records(
    client: &Client,
    global: &Global,
    task: TaskId,
) -> Result<(), Failure> {
    let records =
        fetch(client.task_records(task)).await?.items::<ferry_api::RecordDocument>("records")?;
    records.iter().try_for_each(|record| global.output().document(record))
}

/// Returns paragraphs with the steps of a task, its wait and its parent. A plain task has none.
pub(super) async fn describe(
    client: &Client,
    task: &TaskDocument,
    rows_max: usize,
) -> Result<Vec<String>, Failure> {
    let mut paragraphs = Vec::new();
    // A step can have failed before the first record.
    let may_have_steps = task.records > 0 || task.started_at.is_some();
    let records =
        if may_have_steps { client.task_records(task.id).await? } else { Default::default() };
    if !records.records.is_empty() || !records.open_steps.is_empty() {
        let timeline = Timeline::new(task, &records, rows_max);
        paragraphs.push(table(&timeline).trim_end().to_owned());
        if timeline.rows.iter().any(|row| row.skipped > 0) {
            paragraphs.push(format!("`ferry tasks steps {}` lists all steps.", task.id));
        }
        paragraphs.extend(timeline.waits_for.map(|text| output::escape(&text).into_owned()));
    }
    paragraphs.extend(task.parent.map(|parent| format!("It is a child of {parent}.")));
    Ok(paragraphs)
}

fn table(timeline: &Timeline) -> String {
    let axis = format!("TIME ({})", timeline.length);
    let mut table = Table::new(&["STEP", "STATE", &axis, "DURATION", "DETAILS"]);
    for row in &timeline.rows {
        if row.skipped > 0 {
            table.row(vec![format!("… {} more", row.skipped)]);
        }
        let name = format!("{:6} {}", row.method, output::shorten(&row.name, NAME_CHARACTERS_MAX));
        table.row(vec![
            name,
            row.state.to_owned(),
            bar(row),
            row.duration.clone(),
            row.detail.clone(),
        ]);
        // On a line of their own, a long error cannot push the ids out of the terminal.
        if !row.children.is_empty() {
            let mut ids: Vec<_> = row.children.iter().map(TaskId::to_string).collect();
            ids.extend((row.more_children > 0).then(|| format!("and {} more", row.more_children)));
            table.row([vec![" ".to_owned(); 4], vec![ids.join(" ")]].concat());
        }
    }
    table.into_text()
}

fn bar(row: &Row) -> String {
    let [start, end] = row.bar.map(|share| (share * (BAR_COLUMNS - 1) as f64).round() as usize);
    let filled = if matches!(row.method, "sleep" | "wait") { '░' } else { '█' };
    (0..BAR_COLUMNS)
        .map(|column| if (start..=end).contains(&column) { filled } else { '·' })
        .collect()
}
