//! HyperLogLog: strings (sketches) that estimate the number of distinct elements added to them.

mod count;
mod debug;
mod merge;
mod table;

pub use table::COMMANDS;

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Stamp;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};
use coterie_store::value::hyperloglog::{Corrupted, Sketch, encoding, is_dense_with};

use crate::rewrite::rewrite;
use crate::value::string_of;

/// Returns the error for a sketch with malformed registers.
fn corrupted(_: Corrupted) -> CommandError {
    CommandError::line("INVALIDOBJ Corrupted HLL object detected")
}

/// Returns the entry if it has the header of a sketch; `None` if the key is missing. Anything else is an error.
fn sketch_of(entry: Option<&Entry>) -> Result<Option<&Entry>, CommandError> {
    match string_of(entry)? {
        Some(entry) if encoding(entry.value()).is_none() => Err(CommandError::line(
            "WRONGTYPE Key is not a valid HyperLogLog string value.",
        )),
        entry => Ok(entry),
    }
}

/// Returns a copy of the sketch at a key, for editing.
fn copy_of(entry: Option<&Entry>) -> Result<Option<Sketch>, CommandError> {
    Ok(sketch_of(entry)?.and_then(|entry| Sketch::of(entry.value())))
}

/// Returns the maximum length of a sparse sketch in bytes.
fn sparse_max(call: &Call<'_, '_>) -> usize {
    let limit = call.node.config.load().hll_sparse_max_bytes;
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// `PFADD`: adds elements to a sketch.
pub fn pfadd(call: &mut Call<'_, '_>) -> CommandResult {
    let sparse_max = sparse_max(call);
    let request = call.request;
    let key = request.arg(1);
    let entry = sketch_of(call.transaction.get(call.database, key))?;
    // Most additions to a large sketch change nothing, and need no copy of it. `keep` sees to the encoding.
    let is_kept = |entry: &Entry| entry.encoding() == StringEncoding::Raw;
    if entry.is_some_and(|it| is_kept(it) && is_dense_with(it.value(), request.iter().skip(2))) {
        call.reply.integer(0);
        return Ok(());
    }
    let found = copy_of(entry)?;
    let mut is_changed = found.is_none();
    let mut sketch = found.unwrap_or_default();
    for element in request.iter().skip(2) {
        is_changed |= sketch.add(element, sparse_max).map_err(corrupted)?;
    }
    if is_changed {
        sketch.invalidate();
    }
    keep(call, key, sketch.bytes())?;
    if is_changed {
        call.notify(EventClasses::STRING, "pfadd", key);
    }
    call.reply.integer(is_changed.into());
    Ok(())
}

/// Stores a sketch at a key and keeps the expiry. The key must hold a sketch or nothing.
fn keep(call: &mut Call<'_, '_>, key: &[u8], sketch: &[u8]) -> CommandResult {
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let entry = call.transaction.find(call.database, key);
    // An unchanged sketch is written too if it does not yet count as edited in place, which `OBJECT ENCODING` shows (`raw`).
    let is_edited =
        |entry: &Entry| entry.encoding() == StringEncoding::Raw || is_eventually_consistent;
    if entry.is_some_and(|it| is_edited(it) && it.value() == sketch) {
        return Ok(());
    }
    if !is_eventually_consistent {
        let expire_at = entry.and_then(Entry::expire_at);
        return rewrite(call, key, sketch, expire_at, 0);
    }
    // The stamp of the value it is based on is determined when the sketch is merged.
    let effect = Effect::Sketch {
        key,
        base: Stamp::ZERO,
        value: sketch,
    };
    call.reserve(&[effect], 0)?;
    call.transaction.apply(call.database, &effect);
    Ok(())
}
