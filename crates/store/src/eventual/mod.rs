//! Merges the changes of eventually consistent databases, and collects their tombstones.

pub(crate) mod gc_watermark;
pub(crate) mod known;
pub(crate) mod merge;
mod sketches;
#[cfg(test)]
pub(crate) mod tests;
