//! Connects nodes: `transport` carries messages, `membership` detects failed nodes, `topology` agrees on which nodes
//! hold which partition, and `doctor` judges the result.
//!
//! It must not know of the engine, so it never reads or writes a key. `README.md` maps the folders and links their pages.
//!
//! This crate is internal, and may change in any version.

pub mod doctor;
pub mod membership;
pub mod topology;
pub mod transport;

#[cfg(test)]
coterie_base::unit_tests!();
