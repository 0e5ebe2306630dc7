//! Prometheus' text format (<https://prometheus.io/docs/instrumenting/exposition_formats/>).
//!
//! The libraries can't write this scrape: `prometheus` refuses to describe a metric that has no samples yet, and
//! `prometheus-client` has no summaries.

use std::fmt::{Display, Write};

use coterie_base::histogram::Histogram;

/// Media type of the format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Type of a metric.
#[derive(Clone, Copy)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
    Summary,
}

/// The text of a scrape.
#[derive(Default)]
pub struct Exposition(String);

/// A metric whose samples are being written.
pub struct Family<'e> {
    name: &'static str,
    text: &'e mut String,
}

impl Exposition {
    /// Begins a metric.
    pub fn family(&mut self, kind: Kind, name: &'static str, help: &str) -> Family<'_> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
            Kind::Summary => "summary",
        };
        // Writing to a string can't fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        let text = &mut self.0;
        Family { name, text }
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(Kind::Gauge, name, help).sample(&[], value);
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(Kind::Counter, name, help).sample(&[], value);
    }

    /// Returns all that was written.
    pub fn into_text(self) -> String {
        self.0
    }
}

impl Family<'_> {
    /// Writes a sample.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.part("", labels, value);
    }

    /// Writes a histogram. Each bound is 1024 ns times a power of two, and comes with its label.
    pub fn histogram(
        &mut self,
        labels: &[(&str, &str)],
        durations: &Histogram,
        bounds: impl Iterator<Item = (u64, String)>,
        sum: f64,
    ) {
        let cumulative = durations.cumulative();
        let up_to = |bound_ns: u64| {
            let last = cumulative.iter().rfind(|(ceiling, _)| *ceiling <= bound_ns);
            last.map_or(0, |(_, count)| *count)
        };
        for (bound_ns, bound) in bounds.chain([(u64::MAX, "+Inf".to_owned())]) {
            let labels = [labels, &[("le", &bound)]].concat();
            self.part("_bucket", &labels, up_to(bound_ns));
        }
        self.part("_sum", labels, sum);
        self.part("_count", labels, up_to(u64::MAX));
    }

    /// Writes a sample of a histogram or a summary, whose name ends in `suffix`.
    pub fn part(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let _ = write!(self.text, "{}{suffix}", self.name);
        for (index, (label, text)) in labels.iter().enumerate() {
            let before = if index == 0 { '{' } else { ',' };
            let text = text.replace('\\', r"\\").replace('"', r#"\""#);
            let _ = write!(
                self.text,
                r#"{before}{label}="{}""#,
                text.replace('\n', r"\n")
            );
        }
        let after = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{after} {value}");
    }
}
