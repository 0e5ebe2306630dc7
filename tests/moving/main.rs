//! Data moves between Coterie and Redis or Valkey, in files and live.

#[path = "../common/mod.rs"]
mod common;
#[allow(dead_code, reason = "these tests only read the page's data")]
#[path = "../http/site.rs"]
mod site;

mod churn;
mod compare;
mod export;
mod file_reader;
mod first_start;
mod follow;
mod guide;
mod import;
mod migrate;
mod pieces;
mod replicas;
mod specimen;
