//! A query's search among the vectors of a field.

use coterie_vector::{Filter, Metric, Neighbor, Vector};

use super::Index;
use crate::args::{self, upper};
use crate::definition::{Definition, Kind};
use crate::error::{Error, Result, invalid, shown};

#[derive(Clone, Copy)]
pub(crate) enum Reach {
    Nearest(usize),
    Within(f64),
}

impl Reach {
    pub fn within(radius: f64) -> Result<Reach> {
        if radius < 0.0 {
            return Err(invalid!(
                "Error parsing vector similarity query: negative radius ({radius}) given in a range query"
            ));
        }
        Ok(Reach::Within(radius))
    }
}

pub(crate) struct VectorQuery {
    pub field: usize,
    pub reach: Reach,
    /// The name under which the distance is returned.
    pub name: Option<Vec<u8>>,
    pub metric: Metric,
    vector: Vector,
    ef_runtime: Option<usize>,
    epsilon: Option<f64>,
    exact: bool,
}

impl VectorQuery {
    pub fn new(
        definition: &Definition,
        field: usize,
        blob: &[u8],
        reach: Reach,
    ) -> Result<VectorQuery> {
        let Kind::Vector(options) = &definition.fields[field].kind else {
            return Err(invalid!(
                "Expected a VECTOR field `{}`",
                shown(&definition.fields[field].name)
            ));
        };
        let (space, problem) = (options.space, "Error parsing vector similarity query");
        if blob.len() != space.blob_size() {
            let (size, expected) = (blob.len(), space.blob_size());
            return Err(invalid!(
                "{problem}: query vector blob size ({size}) does not match index's expected size ({expected})."
            ));
        }
        let vector = space
            .parse_blob(blob)
            .map_err(|error| invalid!("{problem}: {error}"))?;
        Ok(VectorQuery {
            field,
            reach,
            name: None,
            metric: space.metric(),
            vector,
            ef_runtime: None,
            epsilon: None,
            exact: false,
        })
    }

    pub fn set_option(&mut self, name: &str, value: &[u8]) -> Result<()> {
        let bad =
            |problem| invalid!("Error parsing vector similarity parameters: {problem} `{name}`");
        let positive = || {
            args::number(value, name)
                .ok()
                .filter(|number| *number > 0.0)
                .ok_or_else(|| bad("Invalid value for"))
        };
        match name {
            "AS" | "YIELD_DISTANCE_AS" => self.name = Some(value.to_vec()),
            "EF_RUNTIME" | "SEARCH_WINDOW_SIZE" => self.ef_runtime = Some(positive()? as usize),
            "EPSILON" => self.epsilon = Some(positive()?),
            "HYBRID_POLICY" | "POLICY" => match upper(value).as_str() {
                "ADHOC_BF" | "ADHOC" => self.exact = true,
                "BATCHES" => {}
                _ => return Err(bad("Invalid value for")),
            },
            // These tune parts of Redis that have no counterpart.
            "BATCH_SIZE" | "SEARCH_BUFFER_CAPACITY" | "SHARD_K_RATIO" => _ = positive()?,
            "USE_SEARCH_HISTORY" | "RERANK" => {}
            _ => return Err(bad("Invalid option")),
        }
        Ok(())
    }

    /// Returns the slots that it finds, from the nearest on.
    pub fn run(
        &self,
        index: &Index,
        filter: Option<&dyn Filter>,
        stop: &dyn Fn() -> bool,
    ) -> Result<Vec<Neighbor>> {
        let vectors = &index.vectors[&self.field];
        let query = coterie_vector::Query {
            vector: &self.vector,
            filter,
            ef_runtime: self.ef_runtime,
            epsilon: self.epsilon,
            exact: self.exact,
        };
        let found = match self.reach {
            Reach::Nearest(count) => vectors.knn(&query, count, &mut || stop()),
            Reach::Within(radius) => vectors.range(&query, radius, &mut || stop()),
        };
        found.map_err(|_| Error::Timeout)
    }

    /// Returns roughly the nanoseconds that it takes.
    pub fn estimate(&self, index: &Index, is_filtered: bool) -> usize {
        let vectors = &index.vectors[&self.field];
        let measured = match (vectors.algorithm(), self.reach) {
            (coterie_vector::Algorithm::Hnsw(graph), Reach::Nearest(count))
                if !is_filtered && !self.exact =>
            {
                let width = self.ef_runtime.unwrap_or(graph.ef_runtime).max(count);
                width
                    .saturating_mul(graph.m)
                    .saturating_add(vectors.unlinked())
            }
            _ => usize::MAX,
        };
        measured.min(vectors.len()) * (30 + vectors.space().blob_size() / 16)
    }
}
