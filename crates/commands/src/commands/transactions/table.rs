//! Table of the transaction commands.

use super::{cluster, discard, exec, multi, unwatch, watch};
use crate::executor::distributed::{self, message, participant};
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks, Parts,
};

const FLAGS: Flags = Flags::NOSCRIPT
    .union(Flags::LOADING)
    .union(Flags::STALE)
    .union(Flags::FAST)
    .union(Flags::ALLOW_BUSY);

const fn command(
    name: &'static str,
    flags: Flags,
    handler: Handler,
    since: &'static str,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec {
        name,
        arity: 1,
        handler,
        flags,
        categories: Categories::TRANSACTION,
        docs: Docs {
            summary,
            since,
            group: "transactions",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

const DISCARD: CommandSpec = command(
    "discard",
    FLAGS.union(Flags::ENDS_MULTI),
    Handler::Control(discard),
    "2.0.0",
    "Drops the commands queued since MULTI, and the watched keys.",
);
const EXEC: CommandSpec = command(
    "exec",
    Flags::NOSCRIPT
        .union(Flags::LOADING)
        .union(Flags::STALE)
        .union(Flags::SKIP_SLOWLOG)
        .union(Flags::ENDS_MULTI),
    Handler::Unit(exec::exec),
    "1.2.0",
    "Executes the commands queued since MULTI, unless a watched key was changed.",
);
const WATCH: CommandSpec = command(
    "watch",
    FLAGS.union(Flags::REFUSES_MULTI),
    Handler::Unit(watch),
    "2.2.0",
    "Watches keys: the next EXEC does nothing if one of them is changed before it.",
);

/// Returns a command for the messages of distributed transactions.
const fn two_phase(name: &'static str, flags: Flags, summary: &'static str) -> CommandSpec {
    CommandSpec {
        name,
        arity: -2,
        handler: Handler::Data(participant::handle),
        locks: Locks::KeysWithUndo,
        flags: flags
            .union(Flags::TWO_PHASE)
            .union(Flags::INTERNAL)
            .union(Flags::ALLOW_BUSY)
            .union(Flags::NOSCRIPT)
            .union(Flags::SKIP_MONITOR)
            .union(Flags::SKIP_SLOWLOG),
        keys: Keys::Range {
            first: 2,
            last: -1,
            step: 1,
        },
        docs: Docs {
            summary,
            group: "transactions",
            complexity: "Depends on commands in the transaction",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

const AT_LEADER: Flags = Flags::READONLY.union(Flags::BEFORE_WRITE);

/// `MULTI` and related commands.
pub static COMMANDS: &[CommandSpec] = &[
    command(
        "multi",
        FLAGS.union(Flags::REFUSES_MULTI),
        Handler::Control(multi),
        "1.2.0",
        "Begins a transaction: commands are queued until EXEC executes them.",
    ),
    CommandSpec {
        docs: Docs {
            complexity: "Depends on commands in the transaction",
            ..EXEC.docs
        },
        ..EXEC
    },
    CommandSpec {
        docs: Docs {
            complexity: "O(N), when N is the number of queued commands",
            ..DISCARD.docs
        },
        ..DISCARD
    },
    CommandSpec {
        arity: -2,
        keys: Keys::ALL,
        key_specs: &[KeySpec::range(
            KeyFlags::RO.union(KeyFlags::METADATA),
            1,
            -1,
            1,
        )],
        docs: Docs {
            complexity: "O(1) for every key.",
            arguments: &[Argument::key("key").flagged(&["multiple"])],
            ..WATCH.docs
        },
        ..WATCH
    },
    command(
        "unwatch",
        FLAGS,
        Handler::Control(unwatch),
        "2.2.0",
        "Stops watching all keys.",
    ),
    two_phase(
        message::STAGE,
        AT_LEADER,
        "Internal: a step of a distributed transaction.",
    ),
    two_phase(
        message::LOG,
        Flags::WRITE,
        "Internal: a phase of two-phase commit.",
    ),
    two_phase(
        message::GROW,
        Flags::WRITE.union(Flags::DENYOOM),
        "Internal: a phase of two-phase commit that needs memory.",
    ),
    CommandSpec {
        arity: -3,
        handler: Handler::Data(distributed::handle_await),
        keys: Keys::FIRST,
        ..two_phase(
            message::AWAIT,
            AT_LEADER.union(Flags::BLOCKING),
            "Internal: waits until a key has data.",
        )
    },
    CommandSpec {
        name: crate::executor::session::multi::UNIT,
        arity: -2,
        handler: Handler::Unit(cluster::unit),
        flags: Flags::WRITE
            .union(Flags::INTERNAL)
            .union(Flags::NOSCRIPT)
            .union(Flags::SKIP_MONITOR)
            .union(Flags::SKIP_SLOWLOG),
        keys: Keys::Range {
            first: 2,
            last: -1,
            step: 1,
        },
        docs: Docs {
            summary: "Internal: a transaction that another node sends.",
            group: "transactions",
            complexity: "Depends on commands in the transaction",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: distributed::SEEN,
        parts: Parts::Values,
        arity: -2,
        handler: Handler::Data(cluster::seen),
        flags: Flags::READONLY
            .union(Flags::BEFORE_WRITE)
            .union(Flags::INTERNAL)
            .union(Flags::NOSCRIPT)
            .union(Flags::SKIP_MONITOR)
            .union(Flags::SKIP_SLOWLOG),
        keys: Keys::ALL,
        docs: Docs {
            summary: "Internal: the states of keys that another node watches.",
            group: "transactions",
            complexity: "O(1) for every key.",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
];
