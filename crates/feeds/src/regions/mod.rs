//! A standby cluster follows a primary in another region. `crates/feeds/docs/regions.md` has the rules.

pub mod apply;
pub mod control;
pub mod link;
pub(crate) mod rewind;
pub mod summary;
