//! Vector sets, and the logic of their commands.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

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
