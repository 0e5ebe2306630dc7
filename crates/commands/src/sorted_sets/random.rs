//! `ZRANDMEMBER`: members taken at random.

use coterie_executor::{Call, CommandResult};
use coterie_protocol::text::DoubleFormat::Shortest;
use coterie_store::Score;

use crate::sampling::{Choice, answer};
use crate::value::sorted_set_of;

/// `ZRANDMEMBER`: returns random members, with their scores on request.
pub fn zrandmember(call: &mut Call<'_, '_>) -> CommandResult {
    let choice = Choice::parse(call.request, b"withscores")?;
    let set = sorted_set_of(call.transaction.get(call.database, call.request.arg(1)))?;
    answer(
        call.reply,
        (call.node, call.offload_policy),
        set,
        choice,
        match call.node.doubles() {
            Shortest => |reply, score| reply.double_in(Shortest, Score::decode(score)),
            _ => |reply, score| reply.double(Score::decode(score)),
        },
    )
}
