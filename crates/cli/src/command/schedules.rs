use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use ferry_api::{Code, PageQuery, ScheduleDocument, ScheduleSettings};
use ferry_client::Client;
use ferry_types::values::format_duration;
use ferry_types::{QueueName, ScheduleName};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::arguments::{self, Global};
use crate::document::{Document, Fields, fetch, fields_if_found, write_back};
use crate::failure::Failure;
use crate::output::{Table, cell, confirm, fetch_pages};
use crate::payload;

/// List, set, pause and delete schedules
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry schedules
  ferry schedules put report --queue reports --cron '0 9 * * MON-FRI' --timezone Europe/Berlin '{}'
  ferry schedules put poll --queue polls --every 5s --overlap skip '{}'
  ferry schedules pause report
  ferry schedules delete report")]
pub(crate) struct Schedules {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all schedules (default)
    List,
    /// Show a schedule
    Show {
        /// Schedule name
        schedule: ScheduleName,
    },
    /// Create a schedule, or change some settings of an existing one
    Put(Box<Put>),
    /// Pause a schedule
    Pause {
        /// Schedule name
        schedule: ScheduleName,
    },
    /// Resume a paused schedule; --catch-up decides what happens to missed runs
    Resume {
        /// Schedule name
        #[arg(required_unless_present = "all")]
        schedule: Option<ScheduleName>,
        /// Resume every paused schedule
        #[arg(long, conflicts_with = "schedule")]
        all: bool,
        /// With --all, leave these schedules paused; separated by commas
        #[arg(long, value_name = "SCHEDULE", value_delimiter = ',', conflicts_with = "schedule")]
        except: Vec<ScheduleName>,
    },
    /// Enqueue the task of a schedule now, unless --overlap forbids it
    RunNow {
        /// Schedule name
        schedule: ScheduleName,
    },
    /// Delete a schedule; tasks that it has enqueued stay
    Delete {
        /// Schedule name
        schedule: ScheduleName,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").args(["cron", "every_ms"]).required(true))]
struct Put {
    /// Schedule name
    schedule: ScheduleName,
    /// Payload of each task; text that is not JSON is sent as a JSON string [default: null]
    payload: Option<String>,
    /// Type of each task; for Python workers, the function to call
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Queue that receives the tasks
    #[arg(long)]
    queue: QueueName,
    /// Cron expression with five fields, or six starting with seconds; or a name such as @daily
    #[arg(long, value_name = "EXPRESSION")]
    cron: Option<String>,
    /// IANA time zone of the cron expression [default: UTC]
    #[arg(long, value_name = "ZONE", conflicts_with = "every_ms")]
    timezone: Option<String>,
    /// Interval between runs, such as 30s
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    every_ms: Option<u64>,
    /// Allow or skip a run while the task of an earlier run is unfinished [default: allow]
    #[arg(long, value_name = "CHOICE")]
    overlap: Option<OverlapChoice>,
    /// Missed runs for which tasks are enqueued later [default: outages, the latest run that
    /// an outage has missed, but none of a pause]
    #[arg(long, value_name = "CHOICE")]
    catch_up: Option<CatchUpChoice>,
    /// Maximum random delay added to each run, such as 30s [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    jitter_ms: Option<u64>,
    /// Pause the schedule
    #[arg(long)]
    paused: bool,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum OverlapChoice {
    Allow,
    Skip,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum CatchUpChoice {
    Outages,
    None,
    Latest,
    All,
}

impl Schedules {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.client()?, global.output());
        match self.action.unwrap_or(Action::List) {
            Action::List => {
                let page = |page: &PageQuery| client.schedules(page);
                output.show_pages(page, "schedules", "no schedules", table).await
            }
            Action::Show { schedule } => output.show_response(client.schedule(&schedule)).await,
            Action::Put(put) => {
                let passing = client.passing_envelopes(false);
                let stored = passing.schedule(&put.schedule);
                let stored = fields_if_found(stored, Code::ScheduleNotFound).await?;
                // A payload that stays needs no key, and must not get a second envelope.
                let keeps_payload = put.payload.is_none() && stored.get("task").is_some();
                let client = if keeps_payload { passing } else { client };
                let settings = put.over(stored)?;
                output.show_indented(&write(&client, &put.schedule, settings).await?)
            }
            Action::Pause { schedule } => {
                client.pause_schedule(&schedule).await?;
                output.show_indented(&fetch(client.schedule(&schedule)).await?)
            }
            Action::Resume { schedule: Some(schedule), .. } => {
                client.resume_schedule(&schedule).await?;
                output.show_indented(&fetch(client.schedule(&schedule)).await?)
            }
            Action::Resume { schedule: None, except, .. } => {
                let all: Vec<Document<ScheduleDocument>> =
                    fetch_pages(|page| client.schedules(page), "schedules").await?;
                for paused in all.iter().filter(|it| it.paused && !except.contains(&it.schedule)) {
                    client.resume_schedule(&paused.schedule).await?;
                    let resumed = fetch(client.schedule(&paused.schedule)).await?;
                    output.show(&resumed, |it| format!("resumed {}", it.schedule))?;
                }
                Ok(())
            }
            Action::RunNow { schedule } => {
                output.show(&fetch(client.run_schedule(&schedule)).await?, |run| run.id.to_string())
            }
            Action::Delete { schedule } => {
                confirm(client.delete_schedule(&schedule), format!("deleted schedule {schedule}"))
                    .await
            }
        }
    }
}

async fn write(
    client: &Client,
    schedule: &ScheduleName,
    document: Fields,
) -> Result<Document<ScheduleDocument>, Failure> {
    let settings = document.without(&["schedule", "next_at", "last_at", "last_task", "last_skip"]);
    Ok(write_back(|| client.put_schedule(schedule, &ScheduleSettings::default()), settings).await?)
}

impl Put {
    /// Returns the stored settings with the given ones in their place.
    fn over(&self, stored: Fields) -> Result<Fields, Failure> {
        let mut task = Fields::of(stored.get("task").unwrap_or(RawValue::NULL));
        if self.payload.is_some() || stored.get("task").is_none() {
            task.remove("payload_base64");
            task.set("payload", &payload::argument(self.payload.as_deref().unwrap_or("null"))?);
        }
        task.set_if_given("type", self.task_type.as_ref());
        let other_timing: &[_] =
            if self.cron.is_some() { &["every_ms"] } else { &["cron", "timezone"] };
        let mut settings = stored.without(other_timing);
        settings.set("task", &task);
        settings.set("queue", &self.queue);
        settings.set_if_given("cron", self.cron.as_ref());
        settings.set_if_given("timezone", self.timezone.as_ref());
        settings.set_if_given("every_ms", self.every_ms);
        settings.set_if_given("overlap", self.overlap);
        settings.set_if_given("catch_up", self.catch_up);
        settings.set_if_given("jitter_ms", self.jitter_ms);
        settings.set_if_given("paused", self.paused.then_some(true));
        Ok(settings)
    }
}

fn table(schedules: &[Document<ScheduleDocument>]) -> String {
    let headings = ["SCHEDULE", "QUEUE", "WHEN", "TIMEZONE", "NEXT", "LAST", "SKIPPED"];
    let mut table = Table::new(&headings);
    for schedule in schedules {
        let every = schedule.every_ms.map(|millis| format!("every {}", format_duration(millis)));
        let next = schedule.next_at.map(|at| at.to_string());
        let paused = schedule.paused.then(|| "paused".to_owned());
        table.row(vec![
            schedule.schedule.to_string(),
            schedule.queue.to_string(),
            cell(schedule.cron.clone().or(every)),
            cell(schedule.timezone.as_ref()),
            cell(next.or(paused)),
            cell(schedule.last_at),
            cell(schedule.last_skip.as_ref().map(|skip| &skip.reason)),
        ]);
    }
    table.into_text()
}
