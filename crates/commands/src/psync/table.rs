//! Table of the commands that Redis replicas send to their master.

use coterie_executor::spec::{
    CommandSpec, Databases, Flags, Handler, Secrets, command, integer, string,
};
use coterie_feeds::redis_replication::outbound::leaders;

use super::{psync, replconf, sync};

/// Common properties of the commands of replicas.
const REPLICATION: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
    .group("server");

/// Common properties of `PSYNC` and `SYNC`.
const SYNC: CommandSpec = REPLICATION
    .flags(&[
        Flags::NO_ASYNC_LOADING,
        Flags::NO_MULTI,
        Flags::ABOUT_CONNECTION,
    ])
    .databases(Databases::All)
    .returning_all_values();

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    command("psync", -3, SYNC)
        .handler(Handler::Control(psync))
        .summary("Starts replication to a Redis replica, from an offset if possible.")
        .secrets(Secrets::None)
        .since("2.8.0")
        .arguments(&[string("replicationid"), integer("offset")]),
    command("sync", 1, SYNC)
        .handler(Handler::Control(sync))
        .summary("Starts replication to a Redis replica with a full synchronization."),
    command("replconf", -1, REPLICATION)
        .with_stale_users()
        .handler(Handler::Control(replconf))
        .summary("Reports a replica's capabilities and offset.")
        .flags(&[Flags::ANYTIME, Flags::ALLOW_BUSY, Flags::ABOUT_CONNECTION])
        .secrets(Secrets::None)
        .since("3.0.0"),
    command(leaders::FEED, 2, REPLICATION)
        .handler(Handler::Deferred(|call| leaders::SOURCE.serve(call)))
        .summary("Internal: hands keys and changes to a node that has Redis replicas.")
        .flags(&[Flags::UNLOGGED, Flags::ALLOW_BUSY, Flags::INTERNAL])
        .databases(Databases::All)
        .secrets(Secrets::None),
];
