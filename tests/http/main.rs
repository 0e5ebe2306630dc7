//! The HTTP port: health checks, metrics, who may see what, and the page in a real browser.

#[path = "../common/mod.rs"]
mod common;
#[allow(dead_code, reason = "these tests run no Python")]
#[path = "../clients/packages.rs"]
mod packages;

mod access;
mod browser;
mod health;
mod keys;
mod metrics;
mod monitoring;
mod site;
