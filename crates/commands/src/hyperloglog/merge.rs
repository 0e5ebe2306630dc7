//! `PFMERGE`: merges sketches.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandResult};
use coterie_store::value::hyperloglog::{Encoding, encoding, merge_into, no_registers};

use super::{copy_of, corrupted, keep, sketch_of, sparse_max};

/// `PFMERGE`: merges sketches into the one at the first key.
pub fn pfmerge(call: &mut Call<'_, '_>) -> CommandResult {
    let sparse_max = sparse_max(call);
    let request = call.request;
    let mut registers = no_registers();
    let mut is_dense = false;
    for key in request.iter().skip(1) {
        let Some(entry) = sketch_of(call.transaction.get(call.database, key))? else {
            continue;
        };
        is_dense |= encoding(entry.value()) == Some(Encoding::Dense);
        merge_into(entry.value(), &mut registers).map_err(corrupted)?;
    }
    let key = request.arg(1);
    let mut sketch = copy_of(call.transaction.find(call.database, key))?.unwrap_or_default();
    if is_dense {
        sketch.set_dense(&registers);
    } else {
        // Registers are raised one after the other, because the sparse encoding depends on the order.
        for (index, value) in registers.iter().enumerate().filter(|(_, it)| **it > 0) {
            sketch.raise(index, *value, sparse_max).map_err(corrupted)?;
        }
    }
    sketch.invalidate();
    keep(call, key, sketch.bytes())?;
    call.notify(EventClasses::STRING, "pfadd", key);
    call.reply.ok();
    Ok(())
}
