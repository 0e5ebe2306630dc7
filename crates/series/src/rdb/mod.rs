//! A series as Redis' module saves it. `crates/series/README.md` lists the fields.

mod read;
mod write;

pub use read::read;
pub use write::{oldest_redis, version, write};

const VERSION_WITH_OPTIONS: u16 = 1;
/// Earlier versions save plain samples, and count the size of a chunk in samples.
const VERSION_WITH_CHUNKS: u16 = 2;
const VERSION_WITH_POLICY: u16 = 3;
const VERSION_WITH_OVERFLOW: u16 = 4;
const VERSION_WITH_ALIGNMENT: u16 = 6;
/// The oldest version that is written.
const OLDEST_VERSION: u16 = 7;
const VERSION_WITH_IGNORE: u16 = 8;
const VERSION_WITH_NAN: u16 = 9;
pub const VERSION: u16 = VERSION_WITH_NAN;

/// The start of the open bucket of a rule that has seen no sample.
const NO_BUCKET: u64 = u64::MAX;
