//! `coterie-ctl backup` and `restore` with real processes.

#[path = "../common/mod.rs"]
mod common;

mod clusters;
mod data;
mod faults;
mod single;
mod tool;
