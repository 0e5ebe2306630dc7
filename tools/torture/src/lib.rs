//! Runs real servers under load and faults, and checks what their clients were told.
//!
//! A [run](run::run) consists of rounds. In each, clients (`load`) work while the `cluster` suffers one of the `faults`
//! and recovers; then their [`history`] is [checked](check). `tests/README.md` is the manual.

mod additions;
pub mod check;
mod cluster;
mod connection;
pub mod error;
mod faults;
pub mod history;
mod load;
pub mod mirror;
pub mod network;
pub mod options;
mod regions;
pub mod run;
mod summary;
mod system;
pub mod transactions;
mod watcher;
