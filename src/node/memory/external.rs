//! An allocator that the embedding program has chosen, which offers no statistics and no controls.

use std::io;

use super::ProcessMemory;

pub const HAS_STATISTICS: bool = false;

pub fn statistics() -> Option<ProcessMemory> {
    None
}

pub fn allocator_name() -> String {
    "external".to_owned()
}

pub fn purge() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn allocator_report() -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
}
