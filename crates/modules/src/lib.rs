//! Connects the crates of data types to the executor: their command tables, and their access to keys.
//!
//! It must not know what their commands compute.
//!
//! This crate is internal, and may change in any version.

pub mod arrays;
pub mod host;
#[cfg(feature = "time-series")]
pub mod series;
#[cfg(feature = "sketches")]
pub mod sketches;
#[cfg(feature = "vector-sets")]
pub mod vector_sets;
pub mod writes;

use coterie_types::DataType;

pub fn types() -> impl Iterator<Item = &'static dyn DataType> {
    let families = [
        arrays::TYPES,
        #[cfg(feature = "time-series")]
        series::TYPES,
        #[cfg(feature = "sketches")]
        sketches::TYPES,
        #[cfg(feature = "vector-sets")]
        vector_sets::TYPES,
    ];
    families.into_iter().flatten().copied()
}
