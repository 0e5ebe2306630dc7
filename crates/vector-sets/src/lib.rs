//! Vector sets, and the logic of their commands. `README.md` describes their design.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal, and may change in any version.

#![forbid(unsafe_code)]

pub mod commands;
mod describe;
mod edit;
mod element;
mod filter;
mod graph;
mod query;
mod rdb;
mod set;
mod shape;
#[cfg(test)]
mod tests;

pub use set::VectorSetType;
