//! Command table of `REPLICAOF`, and of what the nodes of a following cluster ask each other.

use crate::executor::spec::{
    Argument, Audit, CommandSpec, Databases, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Secrets,
};
use crate::redis_replication::inbound::{NEWS, WHOLE, across, upkeep};

const INTERNAL: Flags = Flags::INTERNAL
    .union(Flags::NOSCRIPT)
    .union(Flags::SKIP_MONITOR)
    .union(Flags::SKIP_SLOWLOG);

const REPLICAOF: CommandSpec = CommandSpec {
    name: "replicaof",
    arity: -3,
    handler: Handler::Deferred(super::replicaof),
    flags: Flags::ADMIN
        .union(Flags::NOSCRIPT)
        .union(Flags::STALE)
        .union(Flags::NO_ASYNC_LOADING)
        .union(Flags::NO_MULTI),
    secrets: Secrets::None,
    databases: Databases::All,
    audit: Some(Audit::Cluster),
    docs: Docs {
        summary: "Replicates from a Redis or Valkey server. NO ONE stops that and accepts writes.",
        since: "5.0.0",
        group: "server",
        arguments: &[
            Argument::new("host", "string"),
            Argument::new("port", "integer"),
            Argument::word("force", "FORCE").optional(),
        ],
        ..Docs::NEW
    },
    ..CommandSpec::NEW
};

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    REPLICAOF,
    CommandSpec {
        name: "slaveof",
        docs: Docs {
            summary: "The earlier name of REPLICAOF.",
            since: "1.0.0",
            ..REPLICAOF.docs
        },
        ..REPLICAOF
    },
    CommandSpec {
        name: NEWS,
        arity: 2,
        handler: Handler::Control(upkeep::hear),
        flags: INTERNAL.union(Flags::ALLOW_BUSY),
        docs: Docs {
            summary: "Internal: the progress of the node that follows a source.",
            group: "server",
            arguments: &[Argument::new("progress", "string")],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: WHOLE,
        arity: 2,
        handler: Handler::Data(across::whole),
        flags: INTERNAL.union(Flags::READONLY).union(Flags::WHOLE_VALUES),
        keys: Keys::FIRST,
        key_specs: &[KeySpec::range(
            KeyFlags::RO.union(KeyFlags::ACCESS),
            1,
            0,
            1,
        )],
        docs: Docs {
            summary: "Internal: the expiry and the value of a key, for RESTORE.",
            group: "generic",
            arguments: &[Argument::key("key")],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
];
