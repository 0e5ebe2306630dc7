//! Refuses a request whose id can't be recorded.

use coterie_protocol::internal::request_id::NO_ID;
use coterie_replication::Operation;

use super::Session;
use crate::CommandError;
use crate::reply::REPLY_LOST;

pub(crate) const UNKNOWN: CommandError = CommandError::line(REPLY_LOST);

/// Refusal of a pipelined write. Its node sends it again by itself.
pub(crate) const OUT_OF_ORDER: CommandError =
    CommandError::line("TRYAGAIN The leader has changed during the pipeline");

/// Returns the refusal of a request whose id can't be recorded, or has expired.
pub(crate) fn refusal(operation: &Operation) -> CommandError {
    match operation.is_of_client() && operation.all_given_up().is_empty() {
        true => CommandError::line(NO_ID),
        false => UNKNOWN,
    }
}

/// Checks that a request may be executed without a record of its id.
///
/// # Errors
/// It comes from a native client, which would send it again if the reply were lost.
#[inline]
pub(crate) fn allow_unrecorded(session: &Session) -> Result<(), CommandError> {
    match &session.request.operation {
        Some(operation) if operation.is_of_client() => Err(refusal(operation)),
        _ => Ok(()),
    }
}
