//! Draws a run as an HTML page: each call is a dot, and each fault is a bar.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{Call, FaultKind, FaultSummary, History, Outcome, Property, Verdict};

const LEFT: f64 = 56.0;
const WIDTH: f64 = 1_030.0;
const TOP: f64 = 8.0;
const HEIGHT: f64 = 300.0;
/// Labels of the vertical axis. Each duration is ten times the previous one.
const DURATIONS: [&str; 5] = ["1 ms", "10 ms", "100 ms", "1 s", "10 s"];
const GREEN: &str = "#1a7f37";
const RED: &str = "#cf222e";
/// The name and the colour of each kind of dot.
const DOTS: [(&str, &str); 3] =
    [("succeeded", "#1f6feb"), ("rejected", "#1f2328"), ("unknown", RED)];

/// Returns a page that needs no other files.
pub fn report(verdict: &Verdict, history: &History) -> String {
    let colour = if verdict.passed { GREEN } else { RED };
    let legend = DOTS.map(|(name, colour)| format!("<span style='color:{colour}'>●</span> {name}"));
    let properties: String = verdict.properties.iter().map(property_row).collect();
    let faults: String = verdict.faults.iter().map(fault_row).collect();
    let violations = verdict.properties.iter().flat_map(|property| &property.violations);
    let escape = |text: &String| text.replace('&', "&amp;").replace('<', "&lt;") + "\n";
    format!(
        "{}<h1 style='color:{colour}'>{}</h1>\n<p>{}</p>\n{}\n\
         <p>Each dot shows the start and the duration of a call: {}. Each bar is a fault.</p>\n\
         <div class='tables'><table><tr><th>Property<th>Violations{properties}</table>\n\
         <table><tr><th>Fault<th>Count<th>Median interruption<th>p90<th>Longest{faults}</table>\
         </div>\n<pre>{}</pre>\n",
        include_str!("report.html"),
        verdict.headline(),
        verdict.totals(),
        timeline(history),
        legend.join(", "),
        verdict.error.iter().chain(violations).map(escape).collect::<String>(),
    )
}

fn property_row(Property { name, violations }: &Property) -> String {
    let colour = if violations.is_empty() { GREEN } else { RED };
    format!("<tr><td>{name}<td style='color:{colour}'>{}", violations.len())
}

fn fault_row(FaultSummary { kind, count, median_ms, p90_ms, max_ms }: &FaultSummary) -> String {
    format!(
        "<tr><td><span style='color:{}'>█</span> {}<td>{count}<td>{median_ms} ms<td>{p90_ms} ms\
         <td>{max_ms} ms",
        bar_colour(*kind),
        kind.name()
    )
}

fn bar_colour(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Killed | FaultKind::Terminated | FaultKind::PowerLost => "#ffc9c6",
        FaultKind::Frozen => "#c3ecd9",
        FaultKind::CutOff | FaultKind::Firewalled => "#fbe7a2",
        FaultKind::DiskHung
        | FaultKind::DiskSlow
        | FaultKind::DiskFull
        | FaultKind::AllDisksSlow
        | FaultKind::AllDisksFull => "#dcd3f7",
        FaultKind::ClockJumped => "#d9dde3",
    }
}

fn timeline(history: &History) -> String {
    let calls = history.calls();
    let end = calls.iter().map(|call| call.returned).fold(Duration::from_secs(1), Duration::max);
    let x = |time: Duration| LEFT + WIDTH * time.div_duration_f64(end);
    let mut svg =
        "<svg viewBox='0 0 1100 332' role='img' aria-label='Calls and faults'>".to_owned();
    for fault in history.faults() {
        let (left, right) = (x(fault.from), x(fault.until.unwrap_or(end)));
        svg += &format!(
            "<path d='M{left:.1} {TOP}H{right:.1}v{HEIGHT}H{left:.1}' fill='{}'>\
             <title>node {}: {}</title></path>\n",
            bar_colour(fault.kind),
            fault.node,
            fault.kind.name()
        );
    }
    for (power, label) in (0..).zip(DURATIONS) {
        let y = y(Duration::from_millis(10_u64.pow(power)));
        svg += &format!(
            "<path d='M{LEFT} {y:.0}h{WIDTH}' stroke='#0002'/>\
             <text x='{LEFT}' y='{y:.0}' dx='-8' dy='4' text-anchor='end'>{label}</text>\n"
        );
    }
    for seconds in (0..=end.as_secs()).step_by(5 * (end.as_secs() as usize).div_ceil(70)) {
        let (x, y) = (x(Duration::from_secs(seconds)), TOP + HEIGHT + 18.0);
        svg += &format!("<text x='{x:.0}' y='{y}' text-anchor='middle'>{seconds} s</text>\n");
    }
    // Dots at the same position are drawn once, which limits the size of the page.
    let mut dots = DOTS.map(|_| BTreeSet::new());
    for Call { outcome, called, returned, .. } in calls {
        let kind = match outcome {
            Outcome::Ok => 0,
            Outcome::Rejected(_) => 1,
            Outcome::Unknown => 2,
        };
        dots[kind].insert(format!("M{:.0} {:.0}h0", x(called), y(returned - called)));
    }
    for ((_, colour), dots) in DOTS.into_iter().zip(dots) {
        let path = String::from_iter(dots);
        svg += &format!(
            "<path d='{path}' stroke='{colour}' stroke-width='2' stroke-linecap='round'/>"
        );
    }
    svg + "</svg>"
}

/// Returns the position of a duration on a logarithmic axis from 0.3 ms to 10 s.
fn y(duration: Duration) -> f64 {
    TOP + HEIGHT * ((1.0 - duration.as_secs_f64().log10()) / 4.5).clamp(0.0, 1.0)
}
