//! Storage for the cold values of the disk tier.

mod address;
pub(crate) mod compression;

pub(crate) use address::{Address, FILE_BYTES_MAX, FileId, RECORD_BYTES_MAX};
