//! Real clients, and programs that people run on Redis: redis-cli and redis-benchmark, redis-py, ioredis,
//! queues and locks.
//!
//! The Python and Node packages are installed below `target/` at the first run, from the pinned versions in
//! `python/` and `node/`. `tests/run` installs Sidekiq.

mod failover;
mod fixtures;
mod glide;
mod grpc;
mod guide;
mod libraries;
mod maintenance;
mod openssl;
pub mod packages;
mod programs;
mod sentinel;
mod tls;
mod tools;
mod upstash;
mod watch;
