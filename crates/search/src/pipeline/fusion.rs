//! Combines the text and vector rankings of a hybrid query.

use coterie_vector::Metric;
use hashbrown::HashMap;

use super::Row;
use crate::query::KEY;
use crate::value::Value;

#[derive(Clone, Copy)]
pub(crate) enum Method {
    ReciprocalRank {
        constant: f64,
    },
    /// The weights are those of the text score and of the vector similarity.
    Linear {
        weights: [f64; 2],
    },
}

pub(crate) struct Fusion {
    pub method: Method,
    pub metric: Metric,
    /// The column of the combined score.
    pub combined: usize,
    /// The columns of the text score and of the vector similarity.
    pub yields: [Option<usize>; 2],
}

impl Fusion {
    /// Takes the rows by text and by vector, and returns each document once, from the best on.
    pub(super) fn fuse(&self, rankings: [Vec<Row>; 2]) -> Vec<Row> {
        let mut fused: Vec<(f64, Row)> = Vec::new();
        let mut places = HashMap::new();
        for (branch, ranking) in rankings.into_iter().enumerate() {
            for (position, row) in ranking.into_iter().enumerate() {
                let score = self.score(&row);
                let place = *places.entry(row.get(KEY).cloned()).or_insert(fused.len());
                if place == fused.len() {
                    fused.push((0.0, row));
                }
                let (sum, row) = &mut fused[place];
                *sum += match self.method {
                    Method::ReciprocalRank { constant } => 1.0 / (constant + (position + 1) as f64),
                    Method::Linear { weights } => weights[branch] * score,
                };
                if let Some(column) = self.yields[branch] {
                    row.set(column, Value::Number(score));
                }
            }
        }
        // The sort is stable, so ties keep their order in the rankings.
        fused.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        for (sum, row) in &mut fused {
            row.set(self.combined, Value::Number(*sum));
        }
        fused.into_iter().map(|(_, row)| row).collect()
    }

    /// Returns the rows by text and then those by vector, each with the score of its own search.
    pub(super) fn concatenate(&self, rankings: [Vec<Row>; 2]) -> Vec<Row> {
        let mut rows = Vec::from_iter(rankings.into_iter().flatten());
        for row in &mut rows {
            for column in self.yields[row.branch].into_iter().chain([self.combined]) {
                row.set(column, Value::Number(self.score(row)));
            }
        }
        rows
    }

    fn score(&self, row: &Row) -> f64 {
        let key = row.rank.as_ref().and_then(Value::to_number).unwrap_or(0.0);
        match row.branch {
            0 => key,
            _ => self.similarity(key),
        }
    }

    /// Maps a distance to a score that is 1 for equal vectors.
    fn similarity(&self, distance: f64) -> f64 {
        match self.metric {
            Metric::L2 => 1.0 / (1.0 + distance),
            Metric::Cosine | Metric::InnerProduct => 1.0 - distance / 2.0,
        }
    }
}
