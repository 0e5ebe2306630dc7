//! Real clients, and programs that people run on Redis: redis-cli and redis-benchmark, redis-py, ioredis, the `redis`
//! crate, queues and locks.
//!
//! The Python and Node packages are installed below `target/` at the first run, from the pinned versions in
//! `python/` and `node/`.

#[path = "../common/mod.rs"]
mod common;

mod libraries;
mod maintenance;
mod packages;
mod programs;
mod redis_crate;
mod sentinel;
mod tls;
mod tools;

use common::{Options, Program, Server};

/// Starts a single server in cluster mode.
fn cluster_of_one() -> Server {
    let options = Options::new(Program::Subject);
    Server::start(options.coterie_flag("cluster-enabled", "yes"))
}
