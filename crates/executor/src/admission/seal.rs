//! Checks a command against the seals of its partitions. Unlike a node's role, those are read under the locks and follow
//! the log, so no write gets behind one.

use coterie_engine::Transaction;

use crate::spec::Flags;
use crate::{CommandError, CommandResult};

pub(crate) const SEALED: CommandError =
    CommandError::line("READONLY This region accepts no writes: see COTERIE.REGION STATUS");
pub(super) const LOADING: CommandError = CommandError::line(
    "LOADING The copy from the primary region has not finished: see COTERIE.REGION STATUS",
);

/// Makes a refusal undo the whole script or transaction. A seal can come between two of its writes, or partitions.
pub(super) fn stopping(refusal: CommandError) -> CommandError {
    CommandError::Stopped(refusal.to_line().into_owned())
}

/// Checks a data command with these flags in a transaction that has a sealed partition.
#[cold]
pub(crate) fn check(transaction: &Transaction<'_>, flags: Flags) -> CommandResult {
    // A prepared transaction has to end, and participants refuse to prepare another.
    if flags.contains(Flags::TWO_PHASE) {
        Ok(())
    } else if flags.is_write() {
        Err(stopping(SEALED))
    } else if transaction.is_loading() && !flags.contains(Flags::INTERNAL) {
        Err(LOADING)
    } else {
        Ok(())
    }
}
