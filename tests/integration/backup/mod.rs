//! `coterie-ctl backup` and `restore` with real processes.

mod access;
mod bridges;
mod clusters;
pub mod data;
mod distributed;
mod encryption;
mod faults;
mod metadata;
mod metric;
mod release;
mod retention;
mod saving;
mod single;
mod sizes;
mod slow;
mod subset;
pub mod tool;
mod urls;
