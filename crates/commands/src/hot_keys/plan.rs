//! The options of `HOTKEYS START`.

use std::collections::BTreeSet;

use coterie_executor::cluster::is_cluster;
use coterie_executor::telemetry::load::{Metric, Plan};
use coterie_executor::{CommandError, Control};
use coterie_protocol::slot::SLOTS;
use coterie_protocol::text::parse_i64;

use crate::cluster::parse_slot;

pub fn parse(call: &Control<'_, '_>) -> Result<Plan, CommandError> {
    let request = call.request;
    if request.len() < 4 || !request.arg(2).eq_ignore_ascii_case(b"metrics") {
        return Err(CommandError::err("METRICS parameter is required"));
    }
    let count = number(request.arg(3), 2, "METRICS count must be > 0 and <= 2")?;
    let mut words = request.iter().skip(4);
    if words.len() < count as usize {
        return Err(CommandError::err(
            "METRICS count does not match number of metric types provided",
        ));
    }
    let mut plan = Plan {
        metrics: metrics(words.by_ref().take(count as usize))?,
        count: 10,
        duration_ms: None,
        sample_ratio: 1,
        slots: BTreeSet::new(),
    };
    while let Some(option) = words.next() {
        let value = words.next().ok_or(CommandError::Syntax)?;
        match option.to_ascii_lowercase().as_slice() {
            b"count" => plan.count = number(value, 64, "COUNT must be between 1 and 64")? as usize,
            b"duration" => {
                let seconds = number(value, 1_000_000, "DURATION must be between 1 and 1000000")?;
                plan.duration_ms = Some(u64::from(seconds) * 1000);
            }
            b"sample" => {
                plan.sample_ratio =
                    number(value, i32::MAX as u32, "SAMPLE ratio must be positive")?;
            }
            b"slots" if !is_cluster(call.node) => {
                return Err(CommandError::err(
                    "SLOTS parameter cannot be used in non-cluster mode",
                ));
            }
            b"slots" if !plan.slots.is_empty() => {
                return Err(CommandError::err("SLOTS parameter already specified"));
            }
            b"slots" => plan.slots = slots(value, &mut words)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(plan)
}

/// Reads a number from 1 to `max`.
fn number(word: &[u8], max: u32, refusal: &str) -> Result<u32, CommandError> {
    let number = parse_i64(word).and_then(|number| u32::try_from(number).ok());
    let number = number.filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| CommandError::err(refusal))
}

/// Returns the metrics among these words. Unknown ones are ignored, as in Redis.
fn metrics<'a>(words: impl Iterator<Item = &'a [u8]>) -> Result<Vec<Metric>, CommandError> {
    let words: Vec<&[u8]> = words.collect();
    let mut metrics = Vec::new();
    for (name, metric) in [("CPU", Metric::Time), ("NET", Metric::Bytes)] {
        let is_it = |word: &&&[u8]| word.eq_ignore_ascii_case(name.as_bytes());
        match words.iter().filter(is_it).count() {
            0 => {}
            1 => metrics.push(metric),
            _ => {
                return Err(CommandError::err(format_args!(
                    "METRICS {name} defined more than once!"
                )));
            }
        }
    }
    if metrics.is_empty() {
        return Err(CommandError::err(
            "METRICS no valid metrics passed. Supported: CPU|NET",
        ));
    }
    Ok(metrics)
}

fn slots<'a>(
    count: &[u8],
    words: &mut impl ExactSizeIterator<Item = &'a [u8]>,
) -> Result<BTreeSet<u16>, CommandError> {
    let refusal = "SLOTS count must be between 1 and 16384";
    let count = number(count, SLOTS.into(), refusal)? as usize;
    if words.len() < count {
        return Err(CommandError::err("not enough slot numbers provided"));
    }
    let mut slots = BTreeSet::new();
    for word in words.take(count) {
        if !slots.insert(parse_slot(word)?) {
            return Err(CommandError::err("duplicate slot number"));
        }
    }
    Ok(slots)
}
