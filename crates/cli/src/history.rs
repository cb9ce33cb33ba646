//! `ferry history`: draws the time series of a queue or of the whole cluster.

use std::time::Duration;

use clap::Args;
use ferry_api::{HistoryDocument, HistoryQuery, HistoryStep, Period, Series};
use ferry_types::values::format_duration;
use ferry_types::{QueueName, Timestamp};

use crate::arguments::{self, Global};
use crate::document::fetch;
use crate::failure::Failure;
use crate::output::{Table, cell};

/// Number of characters in a chart. Each stands for several points.
const WIDTH: usize = 60;
const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Show charts of the last hour, day or month, with all elections
#[derive(Debug, Args)]
#[command(after_help = "Each node measures for itself, and the first node of --server \
answers.

Examples:
  ferry history
  ferry history mail
  ferry history mail --period 30d")]
pub(crate) struct History {
    /// Queue name [default: all queues together]
    queue: Option<QueueName>,
    /// Time between two points: 10s shows the last hour, 1m the last day [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = step)]
    step: Option<HistoryStep>,
    /// Period that the charts cover: 1h, 1d or 30d [default: 1h]
    #[arg(long, value_parser = period, conflicts_with = "step")]
    period: Option<Period>,
}

fn step(text: &str) -> Result<HistoryStep, String> {
    Ok(format_duration(arguments::duration(text)?).parse()?)
}

pub(crate) fn period(text: &str) -> Result<Period, &'static str> {
    text.parse().or(Err("must be 1h, 1d or 30d"))
}

impl History {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let query = HistoryQuery { step: self.step, period: self.period };
        let history = fetch(global.client()?.history(self.queue.as_ref(), &query)).await?;
        global.output().show(&history, |history| text(history))
    }
}

fn text(history: &HistoryDocument) -> String {
    let HistoryDocument { events, tasks, waits, .. } = history;
    // A node that has just started has only a few points.
    let first = tasks.ready.iter().position(Option::is_some).unwrap_or(0);
    let first_at = history.first_at + Duration::from_millis(history.step_ms * first as u64);
    let per_second =
        |value: u32| format!("{:.1}/s", f64::from(value) * 1_000.0 / history.step_ms.max(1) as f64);
    let millis = |value: u32| time(f64::from(value) / 1_000.0);
    let micros = |value: u32| time(f64::from(value) / 1_000_000.0);
    let mut table = Table::new(&["", "HISTORY", "LAST", "MAX"]);
    let mut row = |name: &str, series: &Series, format: &dyn Fn(u32) -> String| {
        let (last, max) = (series.last().copied().flatten(), series.iter().flatten().max());
        let (last, max) = (last.map(format), max.copied().map(format));
        let chart = chart(series.get(first..).unwrap_or_default());
        table.row(vec![name.to_owned(), chart, cell(last), cell(max)]);
    };
    row("enqueued", &events.enqueued, &per_second);
    row("started", &events.started, &per_second);
    row("completed", &events.completed, &per_second);
    row("failed", &events.failed, &per_second);
    row("became dead", &events.dead, &per_second);
    row("scheduled", &tasks.scheduled, &|tasks| tasks.to_string());
    row("blocked", &tasks.blocked, &|tasks| tasks.to_string());
    row("ready", &tasks.ready, &|tasks| tasks.to_string());
    row("leased", &tasks.leased, &|tasks| tasks.to_string());
    row("retrying", &tasks.retrying, &|tasks| tasks.to_string());
    row("dead", &tasks.dead, &|tasks| tasks.to_string());
    row("oldest ready", &waits.oldest_ready_ms, &millis);
    row("mean wait", &waits.mean_ms, &millis);
    if let Some(fsyncs) = &history.fsyncs {
        row("fsync p50", &fsyncs.p50_us, &micros);
        row("fsync p99", &fsyncs.p99_us, &micros);
    }
    if !history.elections.is_empty() {
        let count = history.elections.len().to_string();
        let marks = marks(history, first_at, tasks.ready.len() - first);
        table.row(vec!["elections".to_owned(), marks, count, String::new()]);
    }
    let name = history.queue.as_ref().map_or("all queues", QueueName::as_str);
    let mut text = format!("{name}, since {first_at}, measured by node {}\n", history.node);
    text.push_str(&table.into_text());
    for election in &history.elections {
        let (at, leader) = (election.at, election.leader);
        text.push_str(&format!("{at}  node {leader} became the leader"));
        if let Some(millis) = election.without_leader_ms {
            text.push_str(&format!(" after {} without one", time(millis as f64 / 1_000.0)));
        }
        text.push('\n');
    }
    text
}

/// Draws a series. A character shows the highest of its points, and a space stands for a gap.
fn chart(series: &[Option<u32>]) -> String {
    let max = series.iter().flatten().max().copied().unwrap_or(0);
    let block = |points: &[Option<u32>]| {
        let Some(value) = points.iter().flatten().max() else { return ' ' };
        let height = u64::from(*value) * (BLOCKS.len() as u64 - 1);
        BLOCKS[height.div_ceil(u64::from(max.max(1))) as usize]
    };
    series.chunks(series.len().div_ceil(WIDTH).max(1)).map(block).collect()
}

/// Marks the elections on the time axis of charts with this number of points.
fn marks(history: &HistoryDocument, first_at: Timestamp, points: usize) -> String {
    let points_each = points.div_ceil(WIDTH).max(1);
    let mut marks = vec![' '; points.div_ceil(points_each)];
    for election in &history.elections {
        // A point covers the time before it.
        let end = election.at.as_millis() + history.step_ms;
        let Some(since_start) = end.checked_sub(first_at.as_millis()) else { continue };
        let point = usize::try_from(since_start / history.step_ms.max(1)).unwrap_or(usize::MAX);
        if let Some(mark) = marks.get_mut(point / points_each) {
            *mark = '▲';
        }
    }
    marks.iter().collect()
}

fn time(seconds: f64) -> String {
    match seconds {
        0.0 => "0 s".to_owned(),
        ..0.01 => format!("{:.1} ms", seconds * 1_000.0),
        0.01..10.0 => format!("{:.0} ms", seconds * 1_000.0),
        _ => format!("{seconds:.0} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charts_show_gaps_and_elections_at_their_time() {
        let mut series = vec![None; 360];
        (series[6], series[12], series[359]) = (Some(0), Some(1), Some(80));
        let mut expected = vec![' '; WIDTH];
        (expected[1], expected[2], expected[59]) = ('▁', '▂', '█');
        assert_eq!(chart(&series), expected.iter().collect::<String>());
        assert_eq!(chart(&[Some(0); 2]), "▁▁");

        let json = r#"{"node":1,"first_at":"2026-01-01T00:00:10Z","step_ms":10000,
            "events":{"enqueued":[],"started":[],"completed":[],"failed":[],"dead":[]},
            "tasks":{"scheduled":[],"blocked":[],"ready":[],"leased":[],"retrying":[],"dead":[]},
            "waits":{"oldest_ready_ms":[],"mean_ms":[]},
            "elections":[{"at":"2026-01-01T00:02:05Z","leader":2,"without_leader_ms":40}]}"#;
        let history: HistoryDocument = serde_json::from_str(json).expect("the document is valid");
        let marks = marks(&history, history.first_at, 360);
        assert_eq!((marks.chars().count(), marks.find('▲')), (WIDTH, Some(2)));
        let last = text(&history).lines().last().map(str::to_owned);
        let expected = "2026-01-01T00:02:05.000Z  node 2 became the leader after 40 ms without one";
        assert_eq!(last.as_deref(), Some(expected));
    }
}
