//! Command table of regions.

use coterie_executor::spec::{
    Argument, Audit, Categories, CommandSpec, Databases, Flags, Handler, Secrets, block, command,
    container, integer, string, word,
};
use coterie_feeds::regions::control::metadata::ADOPT;

use crate::coterie::table::{CHANGES, COTERIE};

const CREDENTIALS: &[Argument] = &[string("username"), string("password")];
const MESSAGE: Argument = string("message");

const SUBCOMMANDS: &[CommandSpec] = &[
    command("coterie.region|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.region|follow", -4, CHANGES)
        .handler(Handler::Deferred(super::follow))
        .summary("Makes this cluster the standby of another.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster)
        .secrets(Secrets::From(4))
        .arguments(&[
            string("host"),
            integer("port"),
            block("credentials", CREDENTIALS).after("AUTH").optional(),
        ]),
    command("coterie.region|status", 2, COTERIE)
        .with_stale_users()
        .handler(Handler::Control(super::status::status))
        .summary("Returns the role of this cluster and the lag of the standby.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.region|switchover", 2, CHANGES)
        .handler(Handler::Deferred(super::switchover))
        .summary("Swaps the roles of this standby and its primary.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster),
    command("coterie.region|abort", 2, CHANGES)
        .handler(Handler::Deferred(super::abort))
        .summary("Gives up an interrupted switchover.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster),
    command("coterie.region|promote", 2, CHANGES)
        .handler(Handler::Deferred(super::promote))
        .summary("Makes this standby the primary after the loss of the other side.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster),
    command("coterie.region|unlink", -2, CHANGES)
        .handler(Handler::Deferred(super::unlink))
        .summary("Ends the link to the other region.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster)
        .arguments(&[word("force", "FORCE").optional()]),
    command("coterie.region|peer", 4, CHANGES)
        .handler(Handler::Deferred(super::peer))
        .summary("Answers a message of another region.")
        .flags(&[Flags::UNLOGGED, Flags::NO_MULTI, Flags::ALLOW_BUSY])
        .arguments(&[integer("version"), MESSAGE]),
];

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    container("coterie.region", COTERIE)
        .summary("Manages a standby cluster in another region.")
        .subcommands(SUBCOMMANDS),
    command("coterie.waitregion", 2, COTERIE)
        .handler(Handler::Deferred(super::wait_for_standby))
        .summary(
            "Waits until the standby region has every write that the cluster has acknowledged.",
        )
        .flags(&[Flags::NOSCRIPT, Flags::NO_MULTI])
        .categories(&[Categories::CONNECTION])
        .arguments(&[integer("timeout")]),
    command(ADOPT, 2, COTERIE)
        .handler(Handler::Deferred(super::metadata::adopt))
        .summary("Internal: puts the users, functions and policies of the primary region in force.")
        .flags(&[
            Flags::ADMIN,
            Flags::NOSCRIPT,
            Flags::STALE,
            Flags::UNLOGGED,
            Flags::NO_MULTI,
            Flags::INTERNAL,
        ])
        .databases(Databases::All)
        .arguments(&[MESSAGE]),
];
