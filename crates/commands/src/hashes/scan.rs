//! `HSCAN`: returns the fields of a hash, a few with each call.

use coterie_executor::{Call, CommandResult};
use coterie_store::Kind;

use super::hash_of;
use crate::scan::{element_cursor, elements};
use crate::value::is_compact;

/// `HSCAN`: returns fields with their values.
pub fn hscan(call: &mut Call<'_, '_>) -> CommandResult {
    let cursor = element_cursor(call)?;
    let config = call.node.config.load();
    let hash = hash_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let walk = hash.map(|hash| {
        move |count, visit: &mut dyn FnMut(&[&[u8]])| {
            if is_compact(hash, &config) {
                // The whole hash is returned at once, whatever the cursor, as Redis does with a listpack.
                hash.pairs()
                    .for_each(|(field, value)| visit(&[&field, &value]));
                return None;
            }
            hash.scan(cursor, count, |field, value| visit(&[field, value]))
        }
    });
    elements(
        call.request,
        Kind::Hash,
        (call.node, call.offload_policy),
        call.reply,
        walk,
    )
}
