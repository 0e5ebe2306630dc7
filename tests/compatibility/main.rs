//! The compatibility tier: live Redis and Valkey, clients in other languages, and a browser.
//!
//! `tests/run compatibility` installs them and runs it, except for the module that `tests/run browser` runs.

mod backup;
mod bench;
mod bench_search;
mod browser;
mod clients;
mod cluster_setup;
mod http_api;
mod messages;
mod moving;
mod operations;
mod oracle;
mod pages;
mod tutorial;
