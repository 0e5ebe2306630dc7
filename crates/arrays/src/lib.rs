//! Sparse arrays, and the logic of the `AR*` commands. `README.md` describes their design.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal, and may change in any version.

mod array;
mod block;
mod blocks;
pub mod commands;
mod doubles;
mod edit;
mod element;
mod rdb;
mod regex;
#[cfg(test)]
mod tests;
mod value;

pub use value::ArrayType;

/// The highest index. The length of an array has to fit 64 bits too.
const INDEX_MAX: u64 = u64::MAX - 1;

/// The first and the last of some consecutive indexes.
type Span = std::ops::RangeInclusive<u64>;

const EVERYTHING: Span = 0..=INDEX_MAX;
