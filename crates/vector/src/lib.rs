//! Vector distances and nearest-neighbor indexes.
//!
//! This crate is internal to Coterie. It must not know keys, commands or the store, and it has no
//! I/O, threads or clock. The same calls give the same results, on every processor.
//!
//! A [`Space`] parses [`Vector`]s and measures their distances. An [`Index`] holds the vectors of
//! numbered documents and answers a [`Query`]. An HNSW index scans new vectors exactly until
//! [`Index::prepare`] and [`Index::apply`] have linked them into its graph.
//!
//! Vector sets use the same graph as a [`PointGraph`], over the [`Code`]s of a [`Quantizer`].

mod element;
mod encoding;
mod graph;
mod index;
mod kernel;
mod points;
mod projection;
mod quantizer;
mod space;

pub use element::Element;
pub use encoding::DecodeError;
pub use graph::{Layers, LinkAllocations, Node};
pub use index::{Algorithm, Filter, Hnsw, Index, Neighbor, ParameterError, Query, Step, Stopped};
pub use kernel::prefetch;
pub use points::{Occupant, Plan, Point, PointGraph};
pub use projection::Projection;
pub use quantizer::{Code, Quantization, Quantizer, blob, floats};
pub use space::{MAX_DIMENSIONS, Metric, Space, Vector, VectorError};
