//! `COTERIE.REGIONLINK`, by which a standby gets the primary's changes, and the internal commands that apply them.

use std::sync::Arc;

use coterie_executor::feeds::region_link::HeardBarrier;
use coterie_executor::spec::{
    CommandSpec, Databases, Flags, Handler, Keys, Locks, Secrets, command, string,
};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_feeds::regions::apply::{self, handler, message};
use coterie_feeds::regions::link::{sender, status, wire};

use crate::acl;

const MALFORMED: CommandError =
    CommandError::line("ERR Malformed message. Only a standby region sends this command");

/// `COTERIE.REGIONLINK HELLO|ACK message`. An acknowledgement gets no reply.
fn link(call: &mut Control<'_, '_>) -> CommandResult {
    let (kind, message) = (call.request.arg(1), call.request.arg(2));
    if kind == b"HELLO" && call.session.handshake.is_none() {
        acl::admit_copy(call)?;
        let (hello, barrier) = (
            postcard::from_bytes(message).map_err(|_| MALFORMED)?,
            Arc::new(HeardBarrier::default()),
        );
        let frames = sender::begin(call.node, hello, barrier.clone()).map_err(CommandError::err)?;
        call.session.origin.client.details.lock().is_replica = true;
        let handshake = call.session.handshake.get_or_insert_default();
        (handshake.stream, handshake.barrier) = (Some(frames), Some(barrier));
        call.reply.ok();
        return Ok(());
    }
    let handshake = call.session.handshake.as_ref().filter(|_| kind == b"ACK");
    let barrier = handshake
        .and_then(|it| it.barrier.as_deref())
        .ok_or(MALFORMED)?;
    sender::acknowledge(
        call.node,
        barrier,
        postcard::from_bytes(message).map_err(|_| MALFORMED)?,
    );
    Ok(())
}

/// Common properties of the commands between regions.
const LINK: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::NOSCRIPT, Flags::UNLOGGED, Flags::ALLOW_BUSY])
    .group("server");

/// A command for messages to partitions. Like those of transactions, they pass key locks and seals.
const ON_PARTITIONS: CommandSpec = LINK
    .handler(Handler::Data(handler::handle))
    .flags(&[Flags::INTERNAL, Flags::TWO_PHASE])
    .positions(Keys::Range {
        first: 2,
        last: -1,
        step: 1,
    });

/// The commands of a link between regions.
pub static COMMANDS: &[CommandSpec] = &[
    command(wire::COMMAND, 3, LINK)
        .handler(Handler::Control(link))
        .summary("Streams all changes to a standby region, which sends this command by itself.")
        .flags(&[Flags::ADMIN, Flags::NO_MULTI, Flags::ABOUT_CONNECTION])
        .databases(Databases::All)
        // A hello may name keys.
        .secrets(Secrets::From(2))
        .arguments(&[string("kind"), string("message")]),
    command(message::APPLY, -3, ON_PARTITIONS)
        .summary("Internal: seals partitions, or applies another region's changes.")
        .flags(&[Flags::WRITE, Flags::STALE])
        .locks(Locks::KeysWithUndo),
    command(message::READ, -3, ON_PARTITIONS)
        .summary("Internal: how far a partition has followed another region.")
        .flags(&[Flags::READONLY, Flags::STALE, Flags::BEFORE_WRITE]),
    command(message::MERGE, -3, ON_PARTITIONS)
        .summary("Internal: stores another region's eventually consistent keys.")
        .flags(&[Flags::WRITE]),
    command(message::GATHER, 1, LINK)
        .handler(Handler::Deferred(|call| apply::GATHERING.serve(call)))
        .summary("Internal: merges the writes of all replicas into their leaders.")
        .flags(&[Flags::INTERNAL]),
    command(status::STATUS, 2, LINK)
        .handler(Handler::Control(status::hear))
        .summary("Internal: the progress of the node that follows another region.")
        .flags(&[Flags::INTERNAL]),
    command(status::BARRIER, 1, LINK)
        .handler(Handler::Deferred(status::barrier))
        .summary("Internal: waits until a standby has caught up.")
        .flags(&[Flags::INTERNAL]),
];
