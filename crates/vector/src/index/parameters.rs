//! The algorithms of an index, and their parameters.

/// The way in which an index finds neighbors.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    /// Every query scans the vectors, and is exact.
    Flat,
    Hnsw(Hnsw),
}

impl Algorithm {
    /// Returns the parameters of the graph, which a flat index leaves empty.
    pub(super) fn hnsw(self) -> Hnsw {
        match self {
            Self::Flat => Hnsw::default(),
            Self::Hnsw(hnsw) => hnsw,
        }
    }
}

/// The parameters of an HNSW graph. The defaults are those of Redis.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hnsw {
    /// The most links of a node in each layer, and half of the most in the bottom layer.
    pub m: usize,
    /// The number of candidates for the links of a new node.
    pub ef_construction: usize,
    /// The least number of candidates that a query keeps.
    pub ef_runtime: usize,
    /// The fraction by which a range query searches beyond its radius.
    pub epsilon: f64,
}

impl Default for Hnsw {
    fn default() -> Self {
        Self {
            m: 16,
            ef_construction: 200,
            ef_runtime: 10,
            epsilon: 0.01,
        }
    }
}

/// The parameter of [`Hnsw`] that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParameterError {
    #[error("M must be between 1 and {}", Hnsw::MAX_M)]
    M,
    #[error("EF_CONSTRUCTION must be between 1 and {}", Hnsw::MAX_EF_CONSTRUCTION)]
    EfConstruction,
    #[error("EF_RUNTIME must be at least 1")]
    EfRuntime,
    #[error("EPSILON must be finite and not negative")]
    Epsilon,
}

impl Hnsw {
    /// This limit and the next bound the time of a step, which can't be stopped.
    pub(crate) const MAX_M: usize = 512;
    pub(crate) const MAX_EF_CONSTRUCTION: usize = 4096;

    /// Checks the parameters, as [`Index::new`](crate::Index::new) does.
    pub fn validate(&self) -> Result<(), ParameterError> {
        if !(1..=Self::MAX_M).contains(&self.m) {
            Err(ParameterError::M)
        } else if !(1..=Self::MAX_EF_CONSTRUCTION).contains(&self.ef_construction) {
            Err(ParameterError::EfConstruction)
        } else if self.ef_runtime == 0 {
            Err(ParameterError::EfRuntime)
        } else if !(0.0..f64::INFINITY).contains(&self.epsilon) {
            Err(ParameterError::Epsilon)
        } else {
            Ok(())
        }
    }
}
