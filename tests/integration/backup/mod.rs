//! `coterie-ctl backup` and `restore` with real processes.

mod clusters;
mod data;
mod faults;
mod single;
mod tool;
