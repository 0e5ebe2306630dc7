//! Table of the subcommands of `SENTINEL`.

use crate::executor::spec::{Argument, CommandSpec, Docs, Flags, Handler, Secrets};
use crate::executor::{CommandResult, Control};

/// A server of Redis 7.0 that holds data lacks these commands, which a later version says to ACL rules.
const DOCS: Docs = Docs {
    group: "sentinel",
    since: "7.2.0",
    complexity: "O(N) where N is the number of partitions and members.",
    ..Docs::NEW
};

/// Administrative, as in Sentinel. A user without `@dangerous` must not get an answer by default: StackExchange.Redis
/// takes a server that answers `SENTINEL MASTERS` for a sentinel without data, unless `INFO` tells it better.
const FLAGS: Flags = Flags::ADMIN
    .union(Flags::NOSCRIPT)
    .union(Flags::LOADING)
    .union(Flags::STALE);

const MASTER_NAME: &[Argument] = &[Argument::new("master-name", "string")];

const fn question(
    name: &'static str,
    handler: fn(&mut Control<'_, '_>) -> CommandResult,
    arguments: &'static [Argument],
    summary: &'static str,
) -> CommandSpec {
    CommandSpec {
        name,
        arity: 2 + arguments.len() as i32,
        handler: Handler::Control(handler),
        flags: FLAGS,
        secrets: Secrets::None,
        docs: Docs {
            summary,
            arguments,
            ..DOCS
        },
        ..CommandSpec::NEW
    }
}

const fn refused(name: &'static str) -> CommandSpec {
    CommandSpec {
        arity: -2,
        // `SET` and `CONFIG` carry passwords.
        secrets: Secrets::From(2),
        ..question(
            name,
            super::refuse,
            &[],
            "Always an error: the cluster manages failover itself.",
        )
    }
}

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "sentinel",
    arity: -2,
    docs: Docs {
        summary: "Answers what clients ask a sentinel.",
        complexity: "Depends on subcommand.",
        ..DOCS
    },
    subcommands: SUBCOMMANDS,
    ..CommandSpec::NEW
}];

const SUBCOMMANDS: &[CommandSpec] = &[
    question(
        "sentinel|ckquorum",
        super::check_quorum,
        MASTER_NAME,
        "Tells whether a majority of the members is alive.",
    ),
    question(
        "sentinel|get-master-addr-by-name",
        super::master_address,
        MASTER_NAME,
        "Returns the address of the node to connect to.",
    ),
    question(
        "sentinel|master",
        super::master,
        MASTER_NAME,
        "Describes the node to connect to.",
    ),
    question(
        "sentinel|masters",
        super::masters,
        &[],
        "Describes the node to connect to, under each configured name.",
    ),
    question(
        "sentinel|myid",
        super::my_id,
        &[],
        "Returns the id of this node.",
    ),
    question(
        "sentinel|replicas",
        super::replicas,
        MASTER_NAME,
        "Describes the members besides the master.",
    ),
    question(
        "sentinel|sentinels",
        super::sentinels,
        MASTER_NAME,
        "Describes the members besides this node.",
    ),
    question(
        "sentinel|slaves",
        super::replicas,
        MASTER_NAME,
        "Describes the members besides the master.",
    ),
    CommandSpec {
        flags: Flags::LOADING.union(Flags::STALE),
        ..question("sentinel|help", super::help, &[], "Lists the subcommands.")
    },
    refused("sentinel|config"),
    refused("sentinel|debug"),
    refused("sentinel|failover"),
    refused("sentinel|flushconfig"),
    refused("sentinel|info-cache"),
    refused("sentinel|is-master-down-by-addr"),
    refused("sentinel|monitor"),
    refused("sentinel|pending-scripts"),
    refused("sentinel|remove"),
    refused("sentinel|reset"),
    refused("sentinel|set"),
    refused("sentinel|simulate-failure"),
];
