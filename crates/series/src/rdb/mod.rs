//! A series as Redis' module saves it. `docs/internals/series.md` lists the fields.

mod read;
mod write;

pub use read::read;
pub use write::{oldest_redis, version, write};

const OLDEST_VERSION: u16 = 7;
const VERSION_WITH_IGNORE: u16 = 8;
const VERSION_WITH_NAN: u16 = 9;
pub const VERSION: u16 = VERSION_WITH_NAN;

/// The start of the open bucket of a rule that has seen no sample.
const NO_BUCKET: u64 = u64::MAX;
