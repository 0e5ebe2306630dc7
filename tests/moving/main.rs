//! Moving data between Redis or Valkey and Coterie, with real servers.
//! Data moves between Coterie and Redis or Valkey, in files and live.

#[path = "../common/mod.rs"]
mod common;

mod compare;
mod file_reader;
mod first_start;
mod import;
mod specimen;
mod follow;
