//! The parameters that a set gets from its first element, and the costs that follow from them.

use std::ops::RangeInclusive;

use coterie_types::Malformed;
use coterie_vector::{PointGraph, Quantization, Quantizer};

pub const DIMENSIONS: RangeInclusive<usize> = 1..=Quantizer::MAX_DIMENSIONS;
pub const M: RangeInclusive<usize> = 4..=4096;
pub const EF: RangeInclusive<usize> = 1..=1_000_000;
pub const DEFAULT_M: usize = 16;
pub const DEFAULT_EF_CONSTRUCTION: u32 = 200;

#[derive(Clone, Copy)]
pub struct Shape {
    pub quantizer: Quantizer,
    /// The most links of a node in an upper layer, and half of the most in the bottom layer.
    pub m: usize,
}

impl Shape {
    /// Checks stored parameters.
    pub(crate) fn from_numbers(
        dimensions: usize,
        quantization: usize,
        m: usize,
    ) -> Result<Self, Malformed> {
        let quantization = *Quantization::ALL.get(quantization).ok_or(Malformed)?;
        let quantizer = Quantizer {
            quantization,
            dimensions,
        };
        (DIMENSIONS.contains(&dimensions) && M.contains(&m))
            .then_some(Shape { quantizer, m })
            .ok_or(Malformed)
    }

    pub(crate) fn empty_graph(self) -> PointGraph {
        PointGraph::new(self.quantizer, self.m)
    }

    /// Estimates the nanoseconds of one distance, most of which go to fetching the vector.
    pub(crate) fn distance_work(self) -> usize {
        50 + self.quantizer.code_size() / 12
    }

    /// Estimates the distances that a search measures to keep this many candidates.
    pub fn visits(self, width: usize) -> usize {
        width.saturating_mul(self.m) / 2
    }

    /// Estimates the nanoseconds of a link in a graph of this size.
    pub(crate) fn link_work(self, ef: u32, nodes: usize) -> usize {
        2 * self.visits(self.m.max(ef as usize)).min(nodes + self.m) * self.distance_work()
    }

    /// Estimates the memory of a node. Lists are about half full, and pruning keeps them short however large `M` is.
    pub(crate) fn node_bytes(self) -> usize {
        const IN_TABLES: usize = 120;
        IN_TABLES + 5 * self.m.min(48)
    }
}

/// Returns the option of `VADD` that selects a quantization.
pub fn option_of(quantization: Quantization) -> &'static str {
    match quantization {
        Quantization::Float32 => "NOQUANT",
        Quantization::Int8 => "Q8",
        Quantization::Binary => "BIN",
    }
}
