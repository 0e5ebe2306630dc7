//! Distant sites: a primary with its standby, and a stretched cluster.

mod cost;
mod lag;
mod pair;
mod stretched;

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    cases::Entry,
    control::PATIENCE,
    error::{Error, Result},
    interrupt,
    server::{Contender, Durability, Product},
};

/// Start of the names of these cases.
pub const PREFIX: &str = "region-";
const CONNECTIONS: usize = 50;
/// Pause between two requests of a measuring client.
const PROBE_EVERY: Duration = Duration::from_millis(1);
const COTERIE: Contender = Contender {
    product: Product::Coterie,
    durability: Durability::Everysec,
};

pub fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    for (name, shape) in [
        ("", pair::CLUSTER),
        ("single-", pair::SINGLE),
        ("cold-", pair::COLD),
    ] {
        entries.extend([
            cost::entry(name, shape, 1),
            cost::entry(name, shape, 30),
            lag::entry(name, shape),
        ]);
    }
    entries.push(stretched::entry());
    entries
}

/// Repeats an attempt until it has a result.
fn poll<T>(aim: &str, mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        if let Some(result) = attempt()? {
            return Ok(result);
        }
        interrupt::check()?;
        thread::sleep(PROBE_EVERY);
    }
    Err(Error::WrongReply(format!("waited {PATIENCE:?} for {aim}")))
}
