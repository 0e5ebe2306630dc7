//! The cost of an index for the writes of keys that it does not cover.

use std::time::Duration;

use super::{
    Side,
    corpus::TEXT_INDEX,
    targets::{Target, targets},
};
use crate::{
    cases::{
        Settings,
        commands::{ITEM, SET},
    },
    error::Result,
    generator::Until,
    report::{Metric, Sample, hint, medians},
    server::Product,
    workload::{Expected, Random, Sequence, Template, Words},
};

pub const METRICS: &[Metric] = &[
    hint("SET us", 2),
    hint("SET with an index", 3),
    hint("HSET us", 2),
    hint("HSET with an index", 3),
];
const WRITES: [Words; 2] = [SET, &[b"HSET", b"user:000000000000", b"name", ITEM]];
/// Runs are this short, because the machine's speed drifts by more than an index costs.
const RUN: Until<'static> = Until::Elapsed(Duration::from_millis(30));

pub fn prepare(settings: &Settings) -> Result<Vec<Side>> {
    let keys = settings.search.keys();
    let cycles = (settings.seconds * 8.0) as usize + 1;
    let mut sides = Vec::new();
    for target in targets(settings, Product::Coterie)? {
        for words in WRITES {
            target.cost(&mut Sequence::of(words, keys), Until::Exhausted)?;
        }
        sides.push(Side::new(target.label, move || {
            let samples = (0..cycles).map(|_| cycle(&target, keys));
            Ok(medians(&samples.collect::<Result<Vec<_>>>()?))
        }));
    }
    Ok(sides)
}

/// Measures the same servers before, with and after an index, because two processes differ by more than it costs.
fn cycle(target: &Target, keys: u64) -> Result<Sample> {
    let mut loads = WRITES.map(|it| Random::new(Template::new(it), keys, Expected::Answer));
    let mut costs = || -> Result<Vec<f64>> {
        target.group.wait_until_idle()?;
        loads.iter_mut().map(|it| target.cost(it, RUN)).collect()
    };
    let before = costs()?;
    target.execute(TEXT_INDEX)?;
    let with = costs()?;
    target.execute("FT.DROPINDEX texts")?;
    let without = before.into_iter().zip(costs()?).map(|(a, b)| a.midpoint(b));
    Ok(without
        .zip(with)
        .flat_map(|(without, with)| [without, with / without])
        .collect())
}
