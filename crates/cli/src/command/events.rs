use std::ops::Range;
use std::time::Duration;

use clap::Args;
use ferry_api::{EventChange, TaskChange, error_summary};
use ferry_client::Client;
use ferry_types::QueueName;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::arguments::Global;
use crate::document::Document;
use crate::failure::{Failure, until_reachable};
use crate::output::{self, Output};

const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// Time limit for fetching the error of a task.
const ERROR_TIMEOUT: Duration = Duration::from_secs(1);
/// Position of the time in an RFC 3339 timestamp with milliseconds.
const TIME_OF_DAY: Range<usize> = 11..23;

/// Follow what happens to tasks
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry events
  ferry events --queue mail

Press Ctrl-C to stop.")]
pub(crate) struct Events {
    /// Only tasks of this queue
    #[arg(long)]
    queue: Option<QueueName>,
}

/// An `EventDocument` whose changes are not parsed yet.
#[derive(Deserialize)]
struct Event {
    at: String,
    changes: Vec<Box<RawValue>>,
}

impl Events {
    /// Prints events until the process is killed. Continues on another node if one stops.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.bulk_client().await?, global.output());
        let mut events = client.events(self.queue.as_ref(), None).await?;
        if !output.json {
            let headings = ["TIME (UTC)", "TASK", "QUEUE", "EVENT", "STATE", "ATTEMPT", "ERROR"];
            output.text(&line(headings))?;
        }
        loop {
            match events.next_json().await {
                Ok(Some(event)) if output.json => output.document(&event)?,
                Ok(Some(event)) => print(&client, &event, output).await?,
                ended @ (Ok(None) | Err(_)) => {
                    if let Err(error) = ended {
                        let line = Failure::from(error).line().unwrap_or_default();
                        eprintln!("ferry: {line}; reconnecting");
                    }
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                    let after = events.last_index();
                    let resume = async || Ok(client.events(self.queue.as_ref(), after).await?);
                    events = until_reachable(resume).await?;
                }
            }
        }
    }
}

/// Prints one line for each change. Fetches the errors of failed attempts, because events do not
/// contain them.
async fn print(client: &Client, event: &RawValue, output: Output) -> Result<(), Failure> {
    // A newer node may send other kinds of events and changes, which the table has no columns for.
    let Ok(Event { at, changes }) = serde_json::from_str(event.get()) else { return Ok(()) };
    let time = at.get(TIME_OF_DAY).unwrap_or(&at);
    for change in changes {
        let Ok(change) = Document::<EventChange>::parse(change) else { continue };
        let mut error = String::new();
        if matches!(change.change, TaskChange::Nacked | TaskChange::LeaseExpired)
            // Fails if the task was deleted in the meantime.
            && let Ok(task) = client.task(change.task).timeout(ERROR_TIMEOUT).await
        {
            error = error_summary(task.last_error.as_deref().unwrap_or_default());
        }
        let (task, attempt) = (change.task.to_string(), change.attempt.to_string());
        let (event, state) = (change.word("change"), change.word("state"));
        let queue = change.queue.as_str();
        output.text(&line([time, &task, queue, &event, &state, &attempt, &error]))?;
    }
    Ok(())
}

/// Formats a line with columns of a fixed width, because later lines are not known.
fn line([time, task, queue, event, state, attempt, error]: [&str; 7]) -> String {
    let line =
        format!("{time:12}  {task:8}  {queue:12}  {event:13}  {state:9}  {attempt:7}  {error}");
    output::fit_terminal(line.trim_end())
}
