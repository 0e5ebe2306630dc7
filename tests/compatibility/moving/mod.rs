//! Data moves between Coterie and Redis or Valkey, in files and live.

mod arrays;
mod churn;
mod cold_feeds;
mod compare;
mod distributed;
mod export;
mod file_reader;
mod first_start;
mod follow;
mod guide;
mod import;
mod migrate;
mod modules;
mod pieces;
mod replicas;
pub mod specimen;
mod versions;
