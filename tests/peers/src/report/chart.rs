//! Draws the most important rates as a bar chart.

use ferry_bench::Canvas;

use super::rows::RATE;
use super::{Results, number};
use crate::system::System;

/// The title and the case of each panel.
const PANELS: [(&str, &str); 6] = [
    ("1 producer", "enqueue-1"),
    ("64 producers with a connection each", "enqueue-64"),
    ("64 producers that share a client", "client-enqueue-64"),
    ("256 producers that share a client", "client-enqueue-256"),
    ("16 producers that send batches", "batch"),
    ("16 workers that take batches", "drain-by-100"),
];

const MARGIN: f64 = 24.0;
const HEADER_HEIGHT: f64 = 96.0;
const PANEL_WIDTH: f64 = 440.0;
const PANEL_HEIGHT: f64 = 136.0;
const LABEL_WIDTH: f64 = 130.0;
const BAR_LENGTH_MAX: f64 = 220.0;
const BAR_DISTANCE: f64 = 23.0;

/// Returns the chart as SVG. Each panel has its own scale.
pub(crate) fn chart(results: &Results) -> String {
    let height = HEADER_HEIGHT + (PANELS.len() / 2) as f64 * PANEL_HEIGHT - MARGIN / 2.0;
    let mut canvas = Canvas::new(MARGIN + 2.0 * PANEL_WIDTH, height);
    canvas.title(MARGIN, 36.0, "Tasks per second with three nodes");
    let legend = "Solid bars: a task is on disk before it is confirmed. Striped bars: it is not.";
    canvas.text((MARGIN, 58.0), "start", legend);
    for (index, (title, case)) in PANELS.into_iter().enumerate() {
        let x = MARGIN + (index % 2) as f64 * PANEL_WIDTH;
        let y = HEADER_HEIGHT + (index / 2) as f64 * PANEL_HEIGHT;
        canvas.heading((x, y), title);
        let rates = System::PUBLISHED.map(|system| results.median(system, case, RATE));
        bars(&mut canvas, (x, y), rates);
    }
    canvas.into_svg()
}

fn bars(canvas: &mut Canvas, (x, mut y): (f64, f64), rates: [Option<f64>; 4]) {
    let highest = rates.into_iter().flatten().fold(1.0, f64::max);
    for (system, rate) in System::PUBLISHED.into_iter().zip(rates) {
        let rate = rate.filter(|rate| *rate > 0.0);
        let (colour, stripes) = match system {
            System::Ferry => ("#1f6feb", "none"),
            System::Baseline | System::Floor | System::Rabbitmq | System::Nats => {
                ("#8c959f", "none")
            }
            System::NatsDefault => ("#8c959f", "2 3"),
        };
        let start = x + LABEL_WIDTH;
        let end = start + BAR_LENGTH_MAX * rate.unwrap_or(0.0) / highest;
        y += BAR_DISTANCE;
        canvas.text((x, y), "start", system.title());
        canvas.line((start, y - 4.5), (end, y - 4.5), colour, 16.0, stripes);
        canvas.text((end + 6.0, y), "start", &rate.map_or_else(|| "no result".to_owned(), number));
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::outcome;
    use super::*;
    use crate::case::Case;

    #[test]
    fn each_panel_shows_the_measured_rates_and_names_missing_ones() {
        let mut results = Results::default();
        Case::all().for_each(|case| results.add(1, System::Ferry, case, Ok(outcome(1_234.0))));
        let svg = chart(&results);
        assert_eq!(svg.matches(">1,200<").count(), PANELS.len());
        assert_eq!(svg.matches(">no result<").count(), 3 * PANELS.len());
    }
}
