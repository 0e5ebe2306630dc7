//! Reads the cold values of several commands together: those of a pipeline, a transaction or a script's declared keys.

use coterie_protocol::{DatabaseId, Request};

use super::delay::LOAD_BYTES_MAX;
use super::{fetch, for_each_value};
use crate::engine::Transaction;
use crate::engine::loads::Missing;
use crate::executor::delay::Delay;
use crate::executor::{CommandError, CommandSpec, table};
use crate::node::Node;
use crate::store::Entry;

/// Number of requests behind a miss whose values are read with it.
pub(crate) const REQUESTS_MAX: usize = 128;
/// Number of arguments beyond which such a request loads its own values.
const ARGUMENTS_MAX: usize = 256;

/// Adds a value if it is on disk. Returns `false` if there is no room for it.
fn add(missing: &mut Missing, entry: Option<&Entry>) -> bool {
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

/// Adds the values of a later request to a delay that is a load. Returns whether it takes more.
///
/// This is a guess, which never waits for a lock: the request checks its values when it is executed.
pub(crate) fn add_request(
    node: &Node,
    delay: &mut Delay,
    database: DatabaseId,
    request: Request<'_>,
) -> bool {
    let Some(load) = delay.load_mut().filter(|_| request.len() <= ARGUMENTS_MAX) else {
        return false;
    };
    let Some(command) = table::find_valid(request) else {
        return true;
    };
    let (store, mut has_room) = (node.engine.store(), true);
    for_each_value(command.spec, request, |key| {
        if let Some(mut partition) = store.try_lock(store.partition_of(key)) {
            partition.show(partition.half_of(database));
            // Requests on other partitions are usually forwarded.
            if partition.is_led() {
                has_room &= add(&mut load.missing, partition.find(database, key, 0));
            }
        }
    });
    has_room
}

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
    // Each value is pinned, and then decoded.
    transaction.limit_loaded(2 * LOAD_BYTES_MAX);
    let (mut missing, mut count, mut has_room) = (Missing::default(), 0, true);
    while has_room && let Some((spec, request)) = commands.next() {
        for_each_value(spec, request, |key| {
            has_room &=
                !transaction.covers(key) || add(&mut missing, transaction.find(database, key));
        });
        count += 1;
    }
    if !has_room {
        super::delay::forbid_misses(transaction)?;
    }
    // A value that can't be read fails only the commands that use it.
    for value in fetch(node, transaction, missing)?.into_iter().flatten() {
        transaction.pin(value);
    }
    Ok(count)
}
