//! Loads the cold values of a command before its handler runs, since a command on one key can't be rolled back.
//!
//! A value that is not in memory ends the attempt with a *miss*. [`delay`] decides how the next attempt gets it, and
//! [`ahead`] adds the values of the commands that follow.

pub(crate) mod ahead;
pub mod chunks;
pub mod delay;
pub mod pages;
mod streams;

use coterie_disk::tier::{Loaded, ReadError};
use coterie_engine::Transaction;
use coterie_engine::transaction::loads::Missing;
use coterie_protocol::{DatabaseId, Request};
use coterie_store::value::cold::ColdError;
use smallvec::SmallVec;

use crate::node::Node;
use crate::reply::error_line;
use crate::spec::key_access::{accesses, flags};
use crate::{Call, CommandError, CommandResult, CommandSpec, Flags, KeyFlags, OffloadPolicy, Wait};

/// Size of the values that one command may load however low `maxmemory` is.
const COMMAND_BYTES_MIN: usize = 64 << 20;
/// Length of the longest key that an error names in full.
const NAMED_BYTES_MAX: usize = 256;

const TOO_MUCH: CommandError = CommandError::line(
    "OOM The values that this command needs from disk exceed 'maxmemory'. Use fewer keys or a smaller range.",
);

/// Calls `visit` for each key whose value a command uses.
#[inline]
pub(crate) fn for_each_value<'r>(
    spec: &CommandSpec,
    request: Request<'r>,
    visit: impl FnMut(&'r [u8]),
) {
    let is_used =
        |flags: KeyFlags| !flags.intersects(KeyFlags::OW | KeyFlags::METADATA | KeyFlags::NOT_KEY);
    match spec.key_specs {
        [only] if !is_used(flags(only, request)) => {}
        // Their keys only stand for partitions or versions.
        [] if spec
            .flags
            .intersects(Flags::TWO_PHASE | Flags::BEFORE_WRITE) => {}
        [] | [_] => spec.keys.of(request).for_each(visit),
        _ => {
            // In a malformed request, specifications may find keys that are not locked.
            let mut unused = accesses(spec, request);
            unused.retain(|it| !is_used(it.1));
            let used = spec
                .keys
                .positions(request)
                .filter(|at| unused.iter().all(|it| it.0 != *at));
            used.map(|at| request.arg(at)).for_each(visit);
        }
    }
}

/// Loads the values that a command declares.
#[inline(never)]
pub(crate) fn load_declared(
    node: &Node,
    transaction: &mut Transaction<'_>,
    offload_policy: &OffloadPolicy,
    database: DatabaseId,
    (spec, request): (&CommandSpec, Request<'_>),
) -> CommandResult {
    transaction.limit_loaded(0);
    if matches!(spec.key_specs, [only] if only.flags.contains(KeyFlags::LOADED_BY_HANDLER)) {
        return Ok(());
    }
    let mut stubs = SmallVec::<&[u8], 4>::new();
    for_each_value(spec, request, |key| match transaction.find(database, key) {
        Some(entry) if entry.is_cold() => stubs.push(key),
        // The spiller can't unload them while a script holds the key.
        Some(entry)
            if entry.has_cold_pages()
                && node
                    .engine
                    .tiering()
                    .has_loaded_too_much(node.engine.store()) =>
        {
            transaction.unload_pages(database, key)
        }
        Some(_) => transaction.count_hit(),
        None => {}
    });
    if stubs.is_empty() {
        return Ok(());
    }
    stubs.sort_unstable();
    stubs.dedup();
    load_values(node, transaction, offload_policy, database, &stubs)
}

/// Loads the values of distinct keys, before anything is changed.
///
/// # Errors
/// A miss, or a value can't be read, or together they are too large for this thread or for memory.
pub fn load_values(
    node: &Node,
    transaction: &mut Transaction<'_>,
    offload_policy: &OffloadPolicy,
    database: DatabaseId,
    keys: &[&[u8]],
) -> CommandResult {
    if !transaction.may_have_stubs() {
        return Ok(());
    }
    let mut missing = Missing::default();
    for entry in keys
        .iter()
        .filter_map(|key| transaction.find(database, key))
        .filter(|it| it.is_cold())
    {
        missing.addresses.extend(entry.missing());
        missing.bytes += entry.value_bytes();
    }
    let bytes = missing.bytes;
    let mut pins = fetch(node, transaction, missing)?.into_iter();
    offload_policy.allow_bytes(bytes)?;
    transaction.count_loaded(bytes);
    for key in keys {
        // Dropped one by one, so that the values are not in memory twice.
        let _pin = transaction
            .find(database, key)
            .and_then(|it| it.missing())
            .and_then(|_| pins.next());
        transaction
            .load(database, key)
            .map_err(|error| unreadable(key, error))?;
    }
    Ok(())
}

/// Returns values in their order: from memory, or from disk if the transaction may wait for that.
fn fetch(
    node: &Node,
    transaction: &Transaction<'_>,
    missing: Missing,
) -> Result<Vec<Result<Loaded, ReadError>>, CommandError> {
    if missing.addresses.is_empty() {
        return Ok(Vec::new());
    }
    let tiering = node.engine.tiering();
    check_size(node, missing.bytes)?;
    if transaction.reads_under_locks() {
        return Ok(tiering.read_all(&missing.addresses));
    }
    let cached: Option<_> = missing
        .addresses
        .iter()
        .map(|it| tiering.tier().loaded(*it).map(Ok))
        .collect();
    cached.ok_or_else(|| miss(missing))
}

fn check_size(node: &Node, bytes: usize) -> CommandResult {
    match bytes > COMMAND_BYTES_MIN && (1..bytes as u64).contains(&node.config.load().maxmemory) {
        true => Err(TOO_MUCH),
        false => Ok(()),
    }
}

/// Returns whether a reply refuses a command for the size of its cold values. Unlike other `OOM`s, spilling does not end it.
pub fn is_too_large(reply: &[u8]) -> bool {
    let errors = [TOO_MUCH, pages::TOO_LONG];
    error_line(reply).is_some_and(|line| errors.iter().any(|it| line.starts_with(&it.to_line())))
}

fn miss(missing: Missing) -> CommandError {
    CommandError::Blocked(Box::new(Wait::for_values(missing)))
}

/// Returns the error for a value that could not be loaded.
pub fn unreadable(key: &[u8], error: ColdError) -> CommandError {
    let name = key[..key.len().min(NAMED_BYTES_MAX)].escape_ascii();
    match error {
        ColdError::NotLoaded(address) => miss(Missing {
            addresses: vec![address],
            bytes: address.size as usize,
        }),
        ColdError::Damaged => CommandError::Line(
            format!(
                "DAMAGED The value of key '{name}' is damaged on disk. Unless another replica repairs it, overwrite or delete the key, or restore it from a backup."
            )
            .into(),
        ),
        ColdError::Unavailable(reason) => CommandError::Line(
            format!(
                "IOERR The value of key '{name}' can't be read from disk at the moment: {reason}"
            )
            .into(),
        ),
    }
}

impl Call<'_, '_> {
    /// Loads the values of distinct keys that the command does not declare, before anything is changed.
    pub fn load_values(&mut self, database: DatabaseId, keys: &[&[u8]]) -> CommandResult {
        load_values(
            self.node,
            self.transaction,
            self.offload_policy,
            database,
            keys,
        )
    }
}
