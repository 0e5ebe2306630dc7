//! Data moves between Coterie and Redis or Valkey, in files and live.

#[path = "../common/mod.rs"]
mod common;

mod churn;
mod compare;
mod export;
mod file_reader;
mod first_start;
mod follow;
mod guide;
mod import;
mod migrate;
mod replicas;
mod specimen;
