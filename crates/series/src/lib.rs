//! Time series, and the logic of the `TS.*` commands. `README.md` describes their design.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal, and may change in any version.

/// Makes an error with the prefix that Redis' module uses.
macro_rules! error {
    ($text:literal) => {
        coterie_types::command::Error::line(concat!("ERR TSDB: ", $text))
    };
}

mod accumulator;
mod aggregation;
mod area;
mod arguments;
mod batch;
mod bits;
mod chunk;
pub mod commands;
mod compaction;
mod labels;
mod options;
mod plan;
pub mod query;
mod range;
mod rdb;
mod rows;
mod rule;
mod sample;
mod scan;
mod series;
mod step;
#[cfg(test)]
mod tests;
mod translate;
mod value;

pub use series::Series;
use step::changes_labels;
pub use value::SeriesType;
