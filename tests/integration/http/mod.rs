//! The HTTP port: health checks, metrics, permissions, and the data of the page.

mod access;
mod cluster;
mod console;
mod health;
mod keys;
mod latency;
mod metrics;
mod monitoring;
