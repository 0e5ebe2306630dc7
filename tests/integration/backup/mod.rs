//! `coterie-ctl backup` and `restore` with real processes.

mod access;
mod bridges;
mod clusters;
pub mod data;
mod distributed;
mod faults;
mod metric;
mod retention;
mod single;
mod slow;
pub mod tool;
mod urls;
