//! Command table of regions.

use crate::commands::coterie::table::{TELLS, command, container};
use crate::executor::spec::{Argument, Audit, Categories, CommandSpec, Flags, Handler, Secrets};
use crate::regions::control::metadata::ADOPT;

const WAITS: Flags = Flags::NOSCRIPT.union(Flags::NO_MULTI);
const CHANGES: Flags = WAITS.union(Flags::ADMIN).union(Flags::STALE);
const UNLOGGED: Flags = CHANGES
    .union(Flags::SKIP_MONITOR)
    .union(Flags::SKIP_SLOWLOG);

const CREDENTIALS: &[Argument] = &[
    Argument::new("username", "string"),
    Argument::new("password", "string"),
];
const MESSAGE: Argument = Argument::new("message", "string");

const SUBCOMMANDS: &[CommandSpec] = &[
    command(
        "coterie.region|help",
        2,
        Handler::Control(super::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    CommandSpec {
        secrets: Secrets::From(4),
        audit: Some(Audit::Cluster),
        ..command(
            "coterie.region|follow",
            -4,
            Handler::Deferred(super::follow),
            CHANGES,
            "Makes this cluster the standby of another.",
            &[
                Argument::new("host", "string"),
                Argument::new("port", "integer"),
                Argument::block("credentials", CREDENTIALS)
                    .after("AUTH")
                    .optional(),
            ],
        )
    },
    command(
        "coterie.region|status",
        2,
        Handler::Control(super::status::status),
        TELLS,
        "Returns the role of this cluster and the lag of the standby.",
        &[],
    ),
    command(
        "coterie.region|switchover",
        2,
        Handler::Deferred(super::switchover),
        CHANGES,
        "Swaps the roles of this standby and its primary.",
        &[],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.region|abort",
        2,
        Handler::Deferred(super::abort),
        CHANGES,
        "Gives up an interrupted switchover.",
        &[],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.region|promote",
        2,
        Handler::Deferred(super::promote),
        CHANGES,
        "Makes this standby the primary after the loss of the other side.",
        &[],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.region|unlink",
        -2,
        Handler::Deferred(super::unlink),
        CHANGES,
        "Ends the link to the other region.",
        &[Argument::word("force", "FORCE").optional()],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.region|peer",
        4,
        Handler::Deferred(super::peer),
        UNLOGGED.union(Flags::ALLOW_BUSY),
        "Answers a message of another region.",
        &[Argument::new("version", "integer"), MESSAGE],
    ),
];

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    container(
        "coterie.region",
        "Manages a standby cluster in another region.",
        SUBCOMMANDS,
    ),
    CommandSpec {
        categories: Categories::CONNECTION,
        ..command(
            "coterie.waitregion",
            2,
            Handler::Deferred(super::wait_for_standby),
            WAITS,
            "Waits until the standby region has every write that the cluster has acknowledged.",
            &[Argument::new("timeout", "integer")],
        )
    },
    command(
        ADOPT,
        2,
        Handler::Deferred(super::metadata::adopt),
        UNLOGGED.union(Flags::INTERNAL),
        "Internal: puts the users, functions and policies of the primary region in force.",
        &[MESSAGE],
    ),
];
