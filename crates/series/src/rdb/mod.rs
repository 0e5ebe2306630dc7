//! A series as Redis' module saves it. `docs/internals/series.md` lists the fields.

mod read;
mod write;

pub use read::read;
pub use write::write;

pub const VERSION: u16 = 9;

/// The start of the open bucket of a rule that has seen no sample.
const NO_BUCKET: u64 = u64::MAX;
