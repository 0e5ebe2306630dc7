//! Limits and resources: connections, buffers, passwords, memory, and that no client stalls the others.

mod buffers;
mod clients;
mod connections;
mod dormant;
mod eviction;
mod keyspace;
mod listeners;
mod nesting;
mod progress;
mod replies;
mod rounds;
mod scripts;
mod working_memory;
