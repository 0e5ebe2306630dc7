//! Pins the cold values of several commands of a transaction with one load.

use coterie_engine::Transaction;
use coterie_engine::transaction::loads::Missing;
use coterie_protocol::{DatabaseId, Request};
use coterie_store::{Entry, Kind};

use super::delay::LOAD_BYTES_MAX;
use super::{fetch, for_each_value};
use crate::node::Node;
use crate::{CommandError, CommandSpec};

/// Tells whether a value of some type is read.
pub(crate) type IsRead = fn(Kind) -> bool;

pub(crate) type Visit<'a> = &'a mut dyn FnMut(DatabaseId, &[u8], IsRead);

pub(crate) const ALWAYS: IsRead = |_| true;

/// Pins the values of a transaction's next commands, as many as one load takes. Returns the number of these commands.
///
/// # Errors
/// A miss. If one load does not take all values, the next attempt reads under its locks.
pub(crate) fn pin_commands<'r>(
    node: &Node,
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    commands: &mut dyn Iterator<Item = (&'r CommandSpec, Request<'r>)>,
) -> Result<usize, CommandError> {
    pin_next(node, transaction, commands, |(spec, request), visit| {
        for_each_value(spec, request, |key| visit(database, key, ALWAYS))
    })
}

pub(crate) fn pin_next<T>(
    node: &Node,
    transaction: &mut Transaction<'_>,
    mut readers: impl Iterator<Item = T>,
    visit_values: impl Fn(T, Visit<'_>),
) -> Result<usize, CommandError> {
    // Each value is pinned, and then decoded.
    transaction.limit_loaded(2 * LOAD_BYTES_MAX);
    let (mut missing, mut count, mut has_room) = (Missing::default(), 0, true);
    while has_room && let Some(reader) = readers.next() {
        visit_values(reader, &mut |database, key, is_read| {
            if transaction.covers(key) {
                let entry = transaction.find(database, key);
                has_room &= add(&mut missing, entry.filter(|it| is_read(it.kind())));
            }
        });
        count += 1;
    }
    if !has_room {
        crate::cold::delay::forbid_misses(transaction)?;
    }
    // A value that can't be read fails only the commands that use it.
    for value in fetch(node, transaction, missing)?.into_iter().flatten() {
        transaction.pin(value);
    }
    Ok(count)
}

/// Adds a value if it is on disk. Returns `false` if there is no room for it.
pub(crate) fn add(missing: &mut Missing, entry: Option<&Entry>) -> bool {
    let Some((address, bytes)) = entry.and_then(|it| Some((it.missing()?, it.value_bytes())))
    else {
        return true;
    };
    let fits = missing.bytes + bytes <= LOAD_BYTES_MAX;
    if fits {
        missing.addresses.push(address);
        missing.bytes += bytes;
    }
    fits
}
