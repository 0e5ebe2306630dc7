//! Table of the commands that Redis replicas send to their master.

use super::{psync, replconf, sync};
use crate::executor::spec::{Argument, CommandSpec, Databases, Docs, Flags, Handler, Secrets};
use crate::redis_replication::outbound::leaders;

const SYNC: Flags = Flags::ADMIN
    .union(Flags::NOSCRIPT)
    .union(Flags::NO_ASYNC_LOADING)
    .union(Flags::NO_MULTI)
    .union(Flags::ABOUT_CONNECTION);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "psync",
        arity: -3,
        handler: Handler::Control(psync),
        flags: SYNC,
        secrets: Secrets::None,
        databases: Databases::All,
        returns_all_values: true,
        docs: Docs {
            summary: "Starts replication to a Redis replica, from an offset if possible.",
            since: "2.8.0",
            group: "server",
            arguments: &[
                Argument::new("replicationid", "string"),
                Argument::new("offset", "integer"),
            ],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "sync",
        handler: Handler::Control(sync),
        flags: SYNC,
        databases: Databases::All,
        returns_all_values: true,
        docs: Docs {
            summary: "Starts replication to a Redis replica with a full synchronization.",
            group: "server",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "replconf",
        arity: -1,
        handler: Handler::Control(replconf),
        flags: Flags::ADMIN
            .union(Flags::NOSCRIPT)
            .union(Flags::LOADING)
            .union(Flags::STALE)
            .union(Flags::ALLOW_BUSY)
            .union(Flags::ABOUT_CONNECTION),
        secrets: Secrets::None,
        docs: Docs {
            summary: "Reports a replica's capabilities and offset.",
            since: "3.0.0",
            group: "server",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: leaders::FEED,
        arity: 2,
        handler: Handler::Deferred(|call| leaders::SOURCE.serve(call)),
        flags: Flags::INTERNAL
            .union(Flags::ADMIN)
            .union(Flags::NOSCRIPT)
            .union(Flags::ALLOW_BUSY)
            .union(Flags::SKIP_MONITOR)
            .union(Flags::SKIP_SLOWLOG),
        secrets: Secrets::None,
        databases: Databases::All,
        docs: Docs {
            summary: "Internal: hands keys and changes to a node that has Redis replicas.",
            group: "server",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
];
