//! Keeps clients from the data of an unfinished restore or import, and admits the commands that finish or undo it.

use std::sync::atomic::Ordering::Relaxed;

use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_protocol::Request;

use crate::node::Node;
use crate::spec::{Categories, CommandSpec, Flags, Parts};
use crate::{CommandError, CommandResult};

const LOADING: CommandError = CommandError::line(
    "LOADING A restore or import has not finished. If it was interrupted, run it again, or undo it with FLUSHALL",
);

/// Checks a command while a restore is unfinished. `EXEC` and scripts pass, since each of their commands is checked.
#[cold]
pub(super) fn check(spec: &CommandSpec, request: Request<'_>, is_nested: bool) -> CommandResult {
    let (flags, mut keys) = (spec.flags, spec.keys.of(request));
    let is_allowed = if flags.contains(Flags::INTERNAL) {
        true
    } else if matches!(spec.parts, Parts::Cleared { .. }) {
        // In a transaction or script, it could not end the restore.
        !is_nested
    } else if flags.contains(Flags::WRITE) {
        // These are `RESTORE` and its like. Writes without keys concern libraries.
        let administers = Categories::KEYSPACE | Categories::DANGEROUS;
        spec.categories.contains(administers) || spec.uses_search_metadata() || keys.all(is_marker)
    } else {
        !flags.contains(Flags::READONLY) || keys.len() > 0 && keys.all(is_marker)
    };
    is_allowed.then_some(()).ok_or(LOADING)
}

/// Checks that a copy of all data for another server would not be that of an unfinished restore.
pub fn check_finished(node: &Node) -> CommandResult {
    match node.is_restoring.load(Relaxed) {
        true => Err(LOADING),
        false => Ok(()),
    }
}

fn is_marker(key: &[u8]) -> bool {
    key == UNFINISHED_RESTORE.as_bytes()
}
