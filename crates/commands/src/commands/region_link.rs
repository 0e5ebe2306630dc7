//! `COTERIE.REGIONLINK`, by which a standby gets the primary's changes, and the internal commands that apply them.

use std::sync::Arc;

use super::acl;
use crate::executor::spec::{
    Argument, CommandSpec, Databases, Docs, Flags, Handler, Keys, Locks, Secrets,
};
use crate::executor::{CommandError, CommandResult, Control};
use crate::node::region_link::HeardBarrier;
use crate::regions::apply::{self, handler, message};
use crate::regions::link::{news, sender, wire};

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

const QUIET: Flags = Flags::NOSCRIPT
    .union(Flags::ALLOW_BUSY)
    .union(Flags::SKIP_MONITOR)
    .union(Flags::SKIP_SLOWLOG);

const fn internal(
    name: &'static str,
    arity: i32,
    handler: Handler,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec {
        name,
        arity,
        handler,
        flags: QUIET.union(Flags::INTERNAL),
        docs: Docs {
            summary,
            group: "server",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

/// Returns a command for messages to partitions. Like those of transactions, they pass key locks and seals.
const fn on_partitions(
    name: &'static str,
    locks: Locks,
    flags: Flags,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec {
        locks,
        flags: flags
            .union(QUIET)
            .union(Flags::INTERNAL)
            .union(Flags::TWO_PHASE),
        keys: Keys::Range {
            first: 2,
            last: -1,
            step: 1,
        },
        ..internal(name, -3, Handler::Data(handler::handle), summary)
    }
}

/// The commands of a link between regions.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: wire::COMMAND,
        arity: 3,
        handler: Handler::Control(link),
        // A hello may name keys.
        secrets: Secrets::From(2),
        flags: QUIET
            .union(Flags::ADMIN)
            .union(Flags::NO_MULTI)
            .union(Flags::ABOUT_CONNECTION),
        databases: Databases::All,
        docs: Docs {
            summary: "Streams all changes to a standby region, which sends this command by itself.",
            group: "server",
            arguments: &[
                Argument::new("kind", "string"),
                Argument::new("message", "string"),
            ],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    on_partitions(
        message::APPLY,
        Locks::KeysWithUndo,
        Flags::WRITE.union(Flags::STALE),
        "Internal: seals partitions, or applies another region's changes.",
    ),
    on_partitions(
        message::READ,
        Locks::Keys,
        Flags::READONLY
            .union(Flags::BEFORE_WRITE)
            .union(Flags::STALE),
        "Internal: how far a partition has followed another region.",
    ),
    on_partitions(
        message::MERGE,
        Locks::Keys,
        Flags::WRITE,
        "Internal: stores another region's eventually consistent keys.",
    ),
    internal(
        message::GATHER,
        1,
        Handler::Deferred(|call| apply::GATHERING.serve(call)),
        "Internal: merges the writes of all replicas into their leaders.",
    ),
    internal(
        news::NEWS,
        2,
        Handler::Control(news::hear),
        "Internal: the progress of the node that follows another region.",
    ),
    internal(
        news::BARRIER,
        1,
        Handler::Deferred(news::barrier),
        "Internal: waits until a standby has caught up.",
    ),
];
