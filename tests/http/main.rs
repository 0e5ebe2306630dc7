//! The HTTP port: health checks, metrics, who may see what, and the page in a real browser.

#[path = "../common/mod.rs"]
mod common;

mod health;
mod metrics;
mod monitoring;
mod site;
