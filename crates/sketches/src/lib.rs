//! Bloom and cuckoo filters, count-min sketches, top-k lists and t-digests, and the logic of their commands.
//! `README.md` has their formats, and the rules K1 to K6.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal, and may change in any version.

#![deny(unsafe_code)]

pub mod bloom;
mod command;
pub mod count_min;
pub mod cuckoo;
mod draft;
mod filter;
mod grid;
mod murmur;
mod pages;
mod patch;
mod rdb;
mod sketch;
pub mod t_digest;
#[cfg(test)]
mod tests;
pub mod top_k;

use coterie_types::DataType;

use sketch::data_type;

pub static TYPES: &[&dyn DataType] = &[
    data_type::<bloom::Bloom>(),
    data_type::<cuckoo::Cuckoo>(),
    data_type::<count_min::CountMin>(),
    data_type::<top_k::TopK>(),
    data_type::<t_digest::TDigest>(),
];
