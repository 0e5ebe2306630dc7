//! Limits and resources: connections, buffers, passwords, memory, and that no client stalls the others.

mod budget;
mod buffers;
mod clients;
mod connections;
mod defragmentation;
mod dormant;
mod eviction;
mod forwarded;
mod keyspace;
mod listeners;
mod nesting;
mod progress;
mod quiet;
mod replies;
mod rounds;
mod scripts;
mod skew;
mod working_memory;
