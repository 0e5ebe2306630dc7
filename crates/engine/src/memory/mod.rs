//! Frees memory: expiry, eviction and compression.

pub mod compression;
pub(crate) mod eviction;
pub(crate) mod expiry;
pub(crate) mod reclaimer;
pub(crate) mod spilled_replies;
pub(crate) mod time;
