//! Keeps requests from the keys that distributed transactions have locked.

use coterie_engine::Locked;
use coterie_protocol::Request;

use crate::{CommandError, CommandSpec, Flags, Wait};

const IN_DOUBT: &str = "CLUSTERDOWN The key is locked by a transaction with a partition that can't be reached. Nothing was done.";

/// Checks that no distributed transaction has locked the keys of a request (X1).
#[cold]
pub(crate) fn check_locks(
    transaction: &mut coterie_engine::Transaction<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<(), CommandError> {
    if spec.flags.contains(Flags::TWO_PHASE) {
        return Ok(());
    }
    Ok(match spec.locks.covers_everything(request) {
        true if spec.locks.is_all() => transaction.check_all_keys(),
        true => transaction.check_partitions(),
        false => transaction.check_keys(&mut spec.keys.of(request)),
    }?)
}

impl From<Locked> for CommandError {
    fn from(locked: Locked) -> Self {
        match locked {
            Locked::Until(end) => CommandError::Blocked(Box::new(Wait::for_lock(end))),
            Locked::InDoubt => CommandError::Stopped(IN_DOUBT.into()),
        }
    }
}
