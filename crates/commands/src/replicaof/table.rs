//! Command table of `REPLICAOF`, and of what the nodes of a cluster ask each other during inbound replication.

use coterie_executor::spec::{
    Audit, CommandSpec, Databases, Flags, Handler, KEY, KeyFlags, KeySpec, Secrets, command,
    integer, string, word,
};
use coterie_feeds::redis_replication::inbound::{PROGRESS, WHOLE, across, upkeep};

/// Common properties of these commands.
const SERVER: CommandSpec = CommandSpec::NEW.flags(&[Flags::NOSCRIPT]).group("server");

/// Common properties of `REPLICAOF` and `SLAVEOF`.
const REPLICAOF: CommandSpec = SERVER
    .handler(Handler::Deferred(super::replicaof))
    .flags(&[
        Flags::ADMIN,
        Flags::STALE,
        Flags::NO_ASYNC_LOADING,
        Flags::NO_MULTI,
    ])
    .databases(Databases::All)
    .audited(Audit::Cluster)
    .secrets(Secrets::None)
    .arguments(&[
        string("host"),
        integer("port"),
        word("force", "FORCE").optional(),
    ]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    command("replicaof", -3, REPLICAOF)
        .summary("Replicates from a Redis or Valkey server. NO ONE stops that and accepts writes.")
        .since("5.0.0"),
    command("slaveof", -3, REPLICAOF).summary("The earlier name of REPLICAOF."),
    command(PROGRESS, 2, SERVER)
        .handler(Handler::Control(upkeep::hear))
        .summary("Internal: the progress of the node that follows a source.")
        .flags(&[Flags::UNLOGGED, Flags::ALLOW_BUSY, Flags::INTERNAL])
        .arguments(&[string("progress")]),
    command(WHOLE, 2, SERVER)
        .handler(Handler::Data(across::whole))
        .summary("Internal: the expiry and the value of a key, for RESTORE.")
        .flags(&[
            Flags::READONLY,
            Flags::UNLOGGED,
            Flags::INTERNAL,
            Flags::WHOLE_VALUES,
        ])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .group("generic")
        .arguments(&[KEY]),
];
