//! A standby cluster follows a primary in another region. `docs/internals/regions.md` has the rules.

pub(crate) mod apply;
pub(crate) mod control;
pub(crate) mod link;
pub(crate) mod rewind;
