//! Metrics of the latency that clients feel, and of its phases.

use coterie_executor::node::Node;
use coterie_executor::telemetry::request_latency::{Durations, Phase};

use super::exposition::{Exposition, Family, Kind};

/// Writes these metrics.
pub fn write(node: &Node, out: &mut Exposition) {
    let latency = &node.statistics.request_latency;
    let help =
        "Time from the request of a client of this node until its reply is ready to be sent.";
    let mut family = out.family(Kind::Histogram, "coterie_request_duration_seconds", help);
    histogram(&mut family, &[], &latency.total());
    let help = "Time that a request has spent in a phase, if it had that phase.";
    let mut family = out.family(Kind::Histogram, "coterie_request_phase_seconds", help);
    for phase in Phase::ALL {
        histogram(&mut family, &[("phase", phase.name())], &latency.of(phase));
    }
}

/// The buckets double from 4 µs to 34 s.
fn histogram(family: &mut Family<'_>, labels: &[(&str, &str)], durations: &Durations) {
    let seconds = |nanoseconds: u64| nanoseconds as f64 / 1e9;
    let bounds = (12..=35).map(|exponent| (1 << exponent, seconds(1 << exponent).to_string()));
    let sum = seconds(durations.nanoseconds());
    family.histogram(labels, &durations.histogram, bounds, sum);
}
