//! Sketches, time series, arrays and vector sets, beside Redis 8.8 with its modules.

mod vector_sets;
mod writes;

use std::{path::PathBuf, rc::Rc};

pub use vector_sets::QUANTIZATIONS;
pub use writes::WRITES;

use super::{
    Entry, Settings,
    comparison::{Comparison, Side},
    search::{
        corpus::request,
        targets::{Target, targets, with_modules},
    },
};
use crate::{
    error::Result,
    report::{Metric, Sample, compared},
    server::Product,
    workload::VALUE,
};

pub const PREFIX: &str = "types-";
pub const WRITE: Metric = compared("write us", 2);
pub const QUERY: Metric = compared("VSIM us", 0);
pub const QUERY_WITHOUT_THREAD: Metric = compared("VSIM NOTHREAD us", 0);
pub const BYTES: Metric = compared("bytes", 0);
/// The prefix of the keys whose memory is measured.
const KEPT: &str = "kept:";

#[derive(Clone, clap::Args)]
#[group(id = "types")]
pub struct Options {
    /// A module for Redis in the cases types-*, which run only if --case or --write-types selects them. Give both
    /// RedisBloom and RedisTimeSeries, or neither to leave out sketches and series.
    #[arg(long, value_name = "PATH")]
    pub redis_module: Vec<PathBuf>,
}

pub fn entries() -> Vec<Entry> {
    let writes = WRITES.iter().map(|it| {
        let description = format!("pipelined {}; a node's memory per key", it.title());
        Entry::new(it.case, description, move |_| {
            Comparison::new(&[WRITE, BYTES], move |settings| it.prepare(settings))
        })
    });
    let sets = QUANTIZATIONS.iter().map(|it| {
        let description = format!(
            "VADD {} with linking, and memory, per node and vector; the ten nearest at recall {}",
            it.option, it.recall
        );
        Entry::new(it.case, description, move |_| {
            Comparison::new(vector_sets::METRICS, move |settings| it.prepare(settings))
        })
    });
    writes.chain(sets).collect()
}

/// Returns whether the modules or embeddings that a case needs are given.
pub fn can_run(case: &str, settings: &Settings) -> bool {
    match WRITES.iter().find(|it| it.case == case) {
        Some(write) => !write.needs_module || !settings.types.redis_module.is_empty(),
        None => settings.search.search_peers.is_some(),
    }
}

fn contenders(settings: &Settings) -> Result<Vec<Target>> {
    let redis = with_modules(settings, &settings.types.redis_module)?;
    let mut all = targets(&redis, Product::Redis)?;
    all.extend(targets(settings, Product::Coterie)?);
    Ok(all)
}

/// Returns a side whose last metric is the memory of one of the `parts` of a key.
fn side(
    target: Target,
    parts: usize,
    mut measure: impl FnMut(&Target) -> Result<Sample> + 'static,
) -> Side {
    let target = Rc::new(target);
    let measured = target.clone();
    Side::new(target.label, move || measure(&measured)).concluding(move || {
        Ok(vec![match target.is_follower {
            // The leader's side has measured the same nodes.
            true => f64::NAN,
            false => freed_per_key(&target)? / parts as f64,
        }])
    })
}

/// Deletes the kept keys. Unlike the growth while they are written, what that frees includes no buffers.
fn freed_per_key(target: &Target) -> Result<f64> {
    let allocated = || -> Result<f64> {
        target.group.settle(VALUE)?;
        target.group.wait_until_idle()?;
        let servers = target.group.servers().iter();
        servers.map(|it| it.control()?.used_memory()).sum()
    };
    let keys = target
        .replies(&[request(&format!("KEYS {KEPT}*"), &[])])?
        .concat();
    let before = allocated()?;
    target.execute(&format!("DEL {}", keys.join(" ")))?;
    Ok((before - allocated()?) / keys.len() as f64 / target.nodes())
}
