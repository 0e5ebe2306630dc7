//! Redis' formats under the paths that `store` has released.

pub use crate::rdb::encode_exact;
pub use crate::rdb::export::Tally as ExportTally;

/// Redis' formats of values and files.
pub mod rdb {
    pub use crate::rdb::*;
}
