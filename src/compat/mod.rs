//! Released paths and signatures.

pub(crate) mod executor;
pub(crate) mod rdb;
