//! The two ends of a log stream between nodes.

pub(crate) mod intake;
pub(crate) mod outflow;
