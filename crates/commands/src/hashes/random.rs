//! `HRANDFIELD`: random fields.

use coterie_executor::{Call, CommandResult};

use super::hash_of;
use crate::sampling::{Choice, answer};

/// `HRANDFIELD`: returns random fields, with their values on request.
pub fn hrandfield(call: &mut Call<'_, '_>) -> CommandResult {
    let choice = Choice::parse(call.request, b"withvalues")?;
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let hash = hash_of(entry)?;
    answer(
        call.reply,
        (call.node, call.offload_policy),
        hash,
        choice,
        |reply, value| {
            reply.bulk(value);
        },
    )
}
