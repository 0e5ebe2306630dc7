//! `PFCOUNT`: estimates the number of distinct elements.

use coterie_executor::{Call, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::value::hyperloglog::{
    cache, cached, estimate, merge_into, no_registers, registers_of,
};

use super::{corrupted, sketch_of};

/// `PFCOUNT`: returns the estimate for one sketch, or for several merged ones.
pub fn pfcount(call: &mut Call<'_, '_>) -> CommandResult {
    if call.request.len() == 2 {
        return count_one(call);
    }
    let mut registers = no_registers();
    for key in call.request.iter().skip(1) {
        if let Some(entry) = sketch_of(call.transaction.get(call.database, key))? {
            merge_into(entry.value(), &mut registers).map_err(corrupted)?;
        }
    }
    call.reply.integer(estimate(&registers) as i64);
    Ok(())
}

fn count_one(call: &mut Call<'_, '_>) -> CommandResult {
    let key = call.request.arg(1);
    let Some(entry) = sketch_of(call.transaction.get(call.database, key))? else {
        call.reply.integer(0);
        return Ok(());
    };
    let known = cached(entry.value());
    let estimate = match known {
        Some(estimate) => estimate,
        None => {
            let registers = registers_of(entry.value()).map_err(corrupted)?;
            estimate(&registers)
        }
    };
    call.reply.integer(estimate as i64);
    if known.is_none() {
        note_estimate(call, key, estimate);
    }
    Ok(())
}

/// Caches the estimate in the sketch, where that is cheap. In an eventually consistent database the whole sketch would be sent to
/// the replicas. A full log must not make the command fail.
fn note_estimate(call: &mut Call<'_, '_>, key: &[u8], estimate: u64) {
    let (offset, bytes) = cache(estimate);
    let effect = Effect::Splice {
        key,
        offset: offset as u64,
        bytes: &bytes,
    };
    if !call.transaction.is_eventually_consistent()
        && call.transaction.is_led()
        && !call.transaction.is_sealed()
        && call.reserve(&[effect], 0).is_ok()
    {
        call.transaction.apply(call.database, &effect);
    }
}
