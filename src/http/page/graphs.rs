//! `/api/graphs`: the figures of the cluster and of each node over the last day, in a fixed amount of memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Number of points in each span.
const POINTS: u64 = 240;
/// The name and the length in milliseconds of each span.
const SPANS: [(&str, u64); 3] = [
    ("minutes", 600_000),
    ("hour", 3_600_000),
    ("day", 86_400_000),
];

/// How the samples within one point are combined.
#[derive(Clone, Copy)]
enum Rollup {
    Mean,
    /// Keeps a short peak visible.
    Highest,
}

const METRICS: [(&str, Rollup); 16] = [
    ("commandsPerSecond", Rollup::Mean),
    ("errorsPerSecond", Rollup::Mean),
    ("forwardedPerSecond", Rollup::Mean),
    ("spanningPerSecond", Rollup::Mean),
    ("medianNs", Rollup::Mean),
    ("p99Ns", Rollup::Highest),
    ("memoryBytes", Rollup::Highest),
    ("diskBytes", Rollup::Highest),
    ("lagBytes", Rollup::Highest),
    ("standbyLagMs", Rollup::Highest),
    ("requestMedianNs", Rollup::Mean),
    ("requestP99Ns", Rollup::Highest),
    ("executionNs", Rollup::Mean),
    ("forwardingNs", Rollup::Mean),
    ("quorumNs", Rollup::Mean),
    ("diskNs", Rollup::Mean),
];

/// One sample of each of the [`METRICS`]; `None` where nothing was measured.
pub type Values = [Option<f64>; METRICS.len()];

#[derive(Clone, Copy, Default)]
struct Cell {
    value: f32,
    samples: u16,
}

impl Cell {
    fn add(&mut self, value: f32, rollup: Rollup) {
        self.samples = self.samples.saturating_add(1);
        self.value = match rollup {
            Rollup::Mean => self.value + (value - self.value) / f32::from(self.samples),
            Rollup::Highest => self.value.max(value),
        };
    }
}

struct Point {
    start_ms: u64,
    cells: [Cell; METRICS.len()],
}

/// The points of each of the [`SPANS`], oldest first.
#[derive(Default)]
pub struct Graphs([VecDeque<Point>; SPANS.len()]);

/// For each of the [`SPANS`], the times of its points and a column for each metric. These have names, since versions differ.
pub type Export = [(Vec<u64>, BTreeMap<String, Vec<Option<f32>>>); SPANS.len()];

impl Graphs {
    pub fn add(&mut self, at_ms: u64, values: Values) {
        for (points, (_, span_ms)) in self.0.iter_mut().zip(SPANS) {
            let start_ms = at_ms - at_ms % (span_ms / POINTS);
            // Points lie in the future after the clock was set back.
            points.retain(|it| it.start_ms <= start_ms && start_ms - it.start_ms < span_ms);
            let latest = points.pop_back_if(|it| it.start_ms == start_ms);
            let mut cells = latest.map(|it| it.cells).unwrap_or_default();
            for ((cell, value), (_, rollup)) in cells.iter_mut().zip(values).zip(METRICS) {
                if let Some(value) = value {
                    cell.add(value as f32, rollup);
                }
            }
            points.push_back(Point { start_ms, cells });
        }
    }

    fn export_span(&self, span: usize) -> (Vec<u64>, BTreeMap<String, Vec<Option<f32>>>) {
        let points = || self.0[span].iter();
        let columns = METRICS.iter().enumerate().map(|(index, (name, _))| {
            let cells = points().map(|it| it.cells[index]);
            let values = cells.map(|it| (it.samples > 0).then_some(it.value));
            ((*name).to_owned(), values.collect())
        });
        (points().map(|it| it.start_ms).collect(), columns.collect())
    }

    pub fn export(&self) -> Export {
        std::array::from_fn(|span| self.export_span(span))
    }

    /// Adds another member's points from before the first of its own.
    pub fn prepend(&mut self, earlier: &Export) {
        for (points, (times, columns)) in self.0.iter_mut().zip(earlier) {
            for (index, &start_ms) in times.iter().enumerate().rev() {
                let cells = METRICS.map(|(name, _)| {
                    let value = columns.get(name).and_then(|it| *it.get(index)?);
                    value.map_or_else(Cell::default, |value| Cell { value, samples: 1 })
                });
                let has_room = points.len() < POINTS as usize;
                match points.front_mut() {
                    // The other has sampled all of this step.
                    Some(first) if first.start_ms == start_ms => first.cells = cells,
                    Some(first) if first.start_ms < start_ms => {}
                    _ if has_room => points.push_front(Point { start_ms, cells }),
                    _ => break,
                }
            }
        }
    }

    /// Returns a column for the times, and one for each metric.
    fn columns(&self, span: usize) -> Value {
        let (times, columns) = self.export_span(span);
        let mut columns = json!(columns);
        columns["atMs"] = times.into();
        columns
    }
}

#[derive(Deserialize)]
pub struct Choice {
    span: String,
    /// The id of a member; `None` for the cluster.
    node: Option<String>,
}

pub async fn graphs(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
    Query(choice): Query<Choice>,
) -> Result<Json<Value>, Refusal> {
    visitor.check_right(&["INFO"])?;
    let span = SPANS.iter().position(|it| it.0 == choice.span);
    let span = span.ok_or(Refusal::Parameter("span"))?;
    let history = site.history.lock();
    let graphs = match choice.node {
        None => &history.cluster_graphs,
        Some(node) => {
            let found = history
                .node_graphs
                .iter()
                .find(|it| it.0.to_string() == node);
            found.ok_or(Refusal::Parameter("node"))?.1
        }
    };
    Ok(Json(json!({
        "nowMs": site.node.now_ms(),
        "spanMs": SPANS[span].1,
        "stepMs": SPANS[span].1 / POINTS,
        "columns": graphs.columns(span),
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_keeps_its_size_and_its_peaks() {
        let mut graphs = Graphs::default();
        for minute in 0..3 * 24 * 60 {
            let value = if minute % 6 == 0 { 7.0 } else { 1.0 };
            graphs.add(minute * 60_000, [Some(value); METRICS.len()]);
        }
        assert_eq!(graphs.0.each_ref().map(VecDeque::len), [10, 60, 240]);
        let day = graphs.columns(2);
        assert_eq!(day["atMs"][0], 2 * 86_400_000);
        assert_eq!(day["commandsPerSecond"][0], 2.0);
        assert_eq!(day["p99Ns"][0], 7.0);
    }

    #[test]
    fn the_points_of_another_version_come_before_its_own() {
        let (mut own, mut other) = (Graphs::default(), Graphs::default());
        for at_ms in [0, 10_000, 20_000] {
            other.add(at_ms, [Some(1.0); METRICS.len()]);
        }
        own.add(15_000, [Some(2.0); METRICS.len()]);
        let mut export = other.export();
        let unknown = export[0].1.remove("p99Ns").unwrap();
        export[0].1.insert("unknown".to_owned(), unknown);
        own.prepend(&export);
        own.prepend(&export);
        assert_eq!(own.columns(0)["atMs"], json!([0, 10_000, 15_000]));
        assert_eq!(own.columns(0)["memoryBytes"], json!([1.0, 1.0, 2.0]));
        assert_eq!(own.columns(0)["p99Ns"], json!([null, null, 2.0]));
    }

    #[test]
    fn times_stay_in_order_when_the_clock_is_set_back() {
        let mut graphs = Graphs::default();
        for at_ms in [0, 20_000, 10_000] {
            graphs.add(at_ms, [None; METRICS.len()]);
        }
        assert_eq!(graphs.columns(0)["atMs"], json!([0, 10_000]));
        assert_eq!(graphs.columns(0)["p99Ns"], json!([null, null]));
    }
}
