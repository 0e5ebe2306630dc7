//! Crash tests: what was acknowledged survives SIGKILL and restarts.

mod clocks;
mod directory;
mod fields;
mod functions;
mod kills;
mod model;
mod start;
mod streams;
mod transactions;
