//! Draws time series as SVG.

mod types;

use std::fmt::Write;
use std::ops::Range;

use ferry_api::{Election, HistoryDocument, Series};
use ferry_types::values::format_duration;
use jiff::Timestamp;
use minijinja::value::Serde;
use minijinja::{Error, Value};

pub(crate) use self::types::type_chart;
use crate::format;

const WIDTH: f64 = 720.0;
/// Lowest top of a small chart, so that a single task is not a peak.
const SPARK_TOP_MIN: f64 = 10.0;
const HEIGHT: f64 = 140.0;
/// Maximum number of points of a line.
const POINTS_MAX: usize = 120;
/// Minimum number of values that a chart shows, even if most of them are unknown.
const POINTS_MIN: usize = 30;
const TIME_UNITS_MS: [f64; 4] = [1_000.0, 60_000.0, 3_600_000.0, 86_400_000.0];

/// Returns a chart with one line for each of `lines`, which are pairs of a label and a path in the
/// history such as `tasks.ready`. The colours are in the style sheet.
///
/// `unit` is `tasks`, `per second`, `ms` or `us`.
pub(crate) fn chart(
    title: &str,
    history: Serde<HistoryDocument>,
    lines: Serde<Vec<(String, String)>>,
    unit: &str,
) -> Result<Value, Error> {
    let history = history.0;
    // All charts of a page show the same period.
    let start = start(&history.tasks.ready);
    let lines = lines.0.iter().map(|(label, path)| {
        let known = series(&history, path).get(start..).unwrap_or_default();
        (label.as_str(), points(known, unit, history.step_ms))
    });
    let period =
        Period::new(history.first_at, history.step_ms, start..history.events.enqueued.len());
    let (lines, marks) = (lines.collect(), history.elections.iter().map(election).collect());
    let (marked, overlay) = (("election", "New leader"), String::new());
    Ok(Chart { title, unit, lines, period, marks, marked, overlay }.draw())
}

struct Chart<'a> {
    title: &'a str,
    unit: &'a str,
    lines: Vec<(&'a str, Vec<Option<f64>>)>,
    period: Period,
    marks: Vec<Mark>,
    /// The class and the label of the marks.
    marked: (&'a str, &'a str),
    /// HTML that covers the lines.
    overlay: String,
}

/// An event that is drawn as a vertical line.
struct Mark {
    at_ms: u64,
    text: String,
}

impl Chart<'_> {
    fn draw(&self) -> Value {
        let Self { title, unit, lines, period, marked: (class, marked), overlay, .. } = self;
        let highest =
            lines.iter().flat_map(|(_, points)| points).flatten().copied().fold(0.0, f64::max);
        let middle = round_up(highest / 2.0, unit);
        let top = 2.0 * middle;
        let mut svg = String::new();
        let _ = write!(
            svg,
            "<figure class='chart card' data-first={} data-length={}><figcaption>{title} <time></time></figcaption>\
             <ul class=legend>",
            period.first, period.length
        );
        // Failures have the same colour in all charts.
        let colour = |index: usize| match lines[index].0 {
            "Succeeded" => 1,
            "Failed" => 2,
            _ => index,
        };
        for (index, (label, points)) in lines.iter().enumerate() {
            let text =
                |point: &Option<f64>| point.map_or("–".into(), |value| amount(value, unit));
            let last = text(points.iter().rfind(|point| point.is_some()).unwrap_or(&None));
            let all = points.iter().map(text).collect::<Vec<_>>().join("|");
            let _ = write!(
                svg,
                "<li class=c{} data-points='{all}'>{label} <b>{last}</b></li>",
                colour(index)
            );
        }
        let marks = self.marks();
        if !marks.is_empty() {
            let _ = write!(svg, "<li class={class}>{marked}</li>");
        }
        let _ = write!(
            svg,
            "</ul><ol class=scale><li>{}<li>{}<li>0</ol><div class=plot>\
             <svg viewBox='0 0 {WIDTH} {HEIGHT}' preserveAspectRatio=none role=img aria-label='{title}'>{marks}",
            axis_label(top, unit),
            axis_label(middle, unit)
        );
        for (index, (_, points)) in lines.iter().enumerate() {
            let _ =
                write!(svg, "<path class='line c{}' d='{}'/>", colour(index), path(points, top));
        }
        let _ = write!(svg, "</svg>{overlay}</div><ol class=times>");
        for part in 0..=4 {
            let _ = write!(
                svg,
                "<li>{}{}</li>",
                period.label(part),
                if part == 4 { " UTC" } else { "" }
            );
        }
        svg.push_str("</ol></figure>");
        Value::from_safe_string(svg)
    }

    fn marks(&self) -> String {
        let (mut svg, Period { first, length }) = (String::new(), self.period);
        for Mark { at_ms, text } in &self.marks {
            if let Some(after) = at_ms.checked_sub(first).filter(|after| *after <= length) {
                let (x, class) = (after as f64 / length as f64 * WIDTH, self.marked.0);
                let text = escaped(text);
                let _ = write!(
                    svg,
                    "<g class={class}><title>{text}</title><path d='M{x:.0} 0V{HEIGHT}'/></g>"
                );
            }
        }
        svg
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('\'', "&#39;")
}

/// Returns the path of a small chart without labels.
pub(crate) fn spark(history: Serde<HistoryDocument>, path_of: &str) -> String {
    let series = series(&history.0, path_of);
    let known = series.iter().position(Option::is_some).unwrap_or_default();
    let mut points = points(&series[known..], "tasks", history.0.step_ms);
    if let [only] = points[..] {
        points.push(only);
    }
    let highest = points.iter().flatten().copied().fold(0.0, f64::max);
    path(&points, highest.max(SPARK_TOP_MIN))
}

fn series<'a>(history: &'a HistoryDocument, path: &str) -> &'a [Option<u32>] {
    const NONE: &Series = &Vec::new();
    let fsyncs = history.fsyncs.as_ref();
    match path {
        "events.enqueued" => &history.events.enqueued,
        "events.started" => &history.events.started,
        "events.completed" => &history.events.completed,
        "events.failed" => &history.events.failed,
        "events.dead" => &history.events.dead,
        "tasks.scheduled" => &history.tasks.scheduled,
        "tasks.ready" => &history.tasks.ready,
        "tasks.leased" => &history.tasks.leased,
        "tasks.retrying" => &history.tasks.retrying,
        "tasks.dead" => &history.tasks.dead,
        "waits.oldest_ready_ms" => &history.waits.oldest_ready_ms,
        "waits.mean_ms" => &history.waits.mean_ms,
        "fsyncs.p50_us" => fsyncs.map_or(NONE, |fsyncs| &fsyncs.p50_us),
        "fsyncs.p99_us" => fsyncs.map_or(NONE, |fsyncs| &fsyncs.p99_us),
        _ => NONE,
    }
}

/// Reduces a series to at most [`POINTS_MAX`] points: the mean of rates, the maximum of others.
fn points(series: &[Option<u32>], unit: &str, step_ms: u64) -> Vec<Option<f64>> {
    let size = series.len().div_ceil(POINTS_MAX).max(1);
    let reduce = |chunk: &[Option<u32>]| {
        let values: Vec<f64> = chunk.iter().flatten().map(|value| f64::from(*value)).collect();
        if values.is_empty() {
            return None;
        }
        Some(match unit {
            "per second" => {
                values.iter().sum::<f64>() / values.len() as f64 / (step_ms as f64 / 1_000.0)
            }
            _ => values.into_iter().fold(0.0, f64::max),
        })
    };
    // The last point is always complete.
    let mut points: Vec<_> = series.rchunks(size).map(reduce).collect();
    points.reverse();
    points
}

/// Draws lines between neighbouring points. A missing point interrupts the line.
fn path(points: &[Option<f64>], top: f64) -> String {
    let mut path = String::new();
    let step = WIDTH / (points.len().max(2) - 1) as f64;
    let mut is_interrupted = true;
    for (index, point) in points.iter().enumerate() {
        let Some(value) = point else {
            is_interrupted = true;
            continue;
        };
        let (x, y) = (index as f64 * step, HEIGHT - 1.0 - value / top * (HEIGHT - 2.0));
        // A point between two gaps is a line without length, which is drawn as a dot.
        let _ = match is_interrupted {
            true => write!(path, "M{x:.0} {y:.0}h0"),
            false => write!(path, "L{x:.0} {y:.0}"),
        };
        is_interrupted = false;
    }
    path
}

/// The period that a chart shows, in milliseconds.
#[derive(Clone, Copy)]
struct Period {
    first: u64,
    length: u64,
}

impl Period {
    /// Returns the period of some points of a series.
    fn new(first_at: ferry_types::Timestamp, step_ms: u64, points: Range<usize>) -> Self {
        let first = first_at.as_millis() + points.start as u64 * step_ms;
        Self { first, length: (points.len().max(2) as u64 - 1) * step_ms }
    }

    /// Returns the time or the day after some quarters of the period.
    fn label(self, quarters: u64) -> String {
        let millis = i64::try_from(self.first + self.length * quarters / 4).unwrap_or_default();
        let time = Timestamp::from_millisecond(millis).unwrap_or_default();
        match self.length / 86_400_000 {
            0 => format::clock(time),
            1..4 => time.strftime("%a %H:%M").to_string(),
            _ => time.strftime("%b %-d").to_string(),
        }
    }
}

/// Returns the index of the first known value, but leaves at least [`POINTS_MIN`] points.
fn start(series: &[Option<u32>]) -> usize {
    let known = series.iter().position(Option::is_some).unwrap_or(series.len());
    known.min(series.len().saturating_sub(POINTS_MIN))
}

fn election(Election { at, leader, without_leader_ms }: &Election) -> Mark {
    let pause = without_leader_ms
        .map(|pause| format!(" after {} without a leader", format::duration(pause)));
    Mark {
        at_ms: at.as_millis(),
        text: format!("Node {leader} became the leader{}", pause.unwrap_or_default()),
    }
}

/// Returns the next value that is easy to read on an axis.
fn round_up(value: f64, unit: &str) -> f64 {
    let base = match unit {
        "ms" => TIME_UNITS_MS.into_iter().rfind(|base| *base <= value).unwrap_or(1.0),
        "per second" if value > 0.0 => 0.1,
        _ => 1.0,
    };
    let value = (value / base).max(1.0);
    let power = 10f64.powf(value.log10().floor());
    let factor = [1.0, 2.0, 3.0, 5.0].into_iter().find(|factor| factor * power >= value);
    factor.unwrap_or(10.0) * power * base
}

fn axis_label(value: f64, unit: &str) -> String {
    match unit {
        "ms" => format_duration(value as u64),
        "tasks" if value >= 1e6 => format!("{} M", value / 1e6),
        "per second" if value >= 1.0 => amount(value.round(), unit),
        _ => amount(value, unit),
    }
}

fn amount(value: f64, unit: &str) -> String {
    match unit {
        "ms" => format::duration(value as u64),
        "us" if value < 1_000.0 => format!("{value:.0} µs"),
        "us" => format!("{} ms", format::decimal(value / 1_000.0)),
        "per second" => format!("{}/s", format::decimal(value)),
        _ => format::count(value as u64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_gaps_and_few_points() {
        let series: Vec<_> = (0..360).map(|index| (index != 357).then_some(30)).collect();
        let points = points(&series, "per second", 10_000);
        assert_eq!((points.len(), points[0]), (120, Some(3.0)));
        let path = path(&[Some(1.0), None, Some(0.0), Some(2.0)], 2.0);
        assert_eq!(path, "M0 70h0M480 139h0L720 1");
    }

    #[test]
    fn charts_begin_with_the_first_known_value() {
        let series = |known| [vec![None; 360 - known], vec![Some(1); known]].concat();
        assert_eq!([0, 5, 100, 360].map(|known| start(&series(known))), [330, 330, 260, 0]);
    }

    #[test]
    fn axes_end_at_round_numbers() {
        let label = |value, unit| axis_label(round_up(value, unit), unit);
        let tasks = [0.2, 3.0, 70.0, 1_001.0, 1.5e6].map(|value| label(value, "tasks"));
        assert_eq!(tasks, ["1", "3", "100", "2,000", "2 M"]);
        assert_eq!([40.0, 70_000.0].map(|value| label(value, "ms")), ["50ms", "2m"]);
        assert_eq!([0.25, 2.5].map(|value| label(value, "per second")), ["0.30/s", "3/s"]);
    }
}
