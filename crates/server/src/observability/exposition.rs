//! Writes the text format of Prometheus.

use std::fmt::{Display, Write};

#[derive(Default)]
pub(super) struct Exposition(String);

/// A metric whose help text and type are written, and whose samples follow.
pub(super) struct Metric<'a> {
    out: &'a mut String,
    name: &'static str,
}

impl Exposition {
    pub(super) fn counter(&mut self, name: &'static str, help: &str) -> Metric<'_> {
        self.begin(name, "counter", help)
    }

    pub(super) fn gauge(&mut self, name: &'static str, help: &str) -> Metric<'_> {
        self.begin(name, "gauge", help)
    }

    pub(super) fn histogram(&mut self, name: &'static str, help: &str) -> Metric<'_> {
        self.begin(name, "histogram", help)
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }

    fn begin(&mut self, name: &'static str, kind: &str, help: &str) -> Metric<'_> {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        Metric { out: &mut self.0, name }
    }
}

impl Metric<'_> {
    /// Writes the only sample of a metric without labels.
    pub(super) fn value(mut self, value: impl Display) {
        self.labelled(&[], value);
    }

    /// Writes a sample for each value of the metric's only label.
    pub(super) fn by(
        mut self,
        label: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (key, value) in samples {
            self.labelled(&[(label, &key.to_string())], value);
        }
    }

    pub(super) fn labelled(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.sample("", labels, value);
    }

    /// Writes a histogram in seconds. `buckets` are bounds in milliseconds with their cumulative counts.
    pub(super) fn buckets(
        &mut self,
        labels: &[(&str, &str)],
        buckets: impl IntoIterator<Item = (u64, u64)>,
        count: u64,
        seconds: f64,
    ) {
        let buckets =
            buckets.into_iter().map(|(ms, count)| ((ms as f64 / 1_000.0).to_string(), count));
        for (bound, count) in buckets.chain([("+Inf".to_owned(), count)]) {
            self.sample("_bucket", &[labels, &[("le", bound.as_str())]].concat(), count);
        }
        self.sample("_sum", labels, seconds);
        self.sample("_count", labels, count);
    }

    /// Writes a sample whose name has a suffix, such as `_bucket`.
    fn sample(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        self.out.extend([self.name, suffix]);
        for (position, (label, key)) in labels.iter().enumerate() {
            self.out.extend([if position == 0 { "{" } else { "," }, label, "=\""]);
            for character in key.chars() {
                match character {
                    '\n' => self.out.push_str("\\n"),
                    '"' | '\\' => self.out.extend(['\\', character]),
                    _ => self.out.push(character),
                }
            }
            self.out.push('"');
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.out, "{end} {value}");
    }
}
