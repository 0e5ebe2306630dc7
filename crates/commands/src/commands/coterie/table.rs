//! Table of the commands that Redis does not have.

use crate::executor::spec::{
    Argument, Audit, Categories, CommandSpec, Databases, Docs, Flags, Handler, KeyFlags, KeySpec,
    Keys, Locks, Secrets,
};

const DOCS: Docs = Docs {
    group: "cluster",
    since: "7.0.0",
    ..Docs::NEW
};

/// Flags of commands that return information, at any time.
pub(crate) const TELLS: Flags = Flags::LOADING.union(Flags::STALE);
/// Flags of commands that change the cluster.
const CHANGES: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE);

/// Flags of commands that hand out data of all keys.
const BACKS_UP: Flags = Flags::ADMIN
    .union(Flags::NO_ASYNC_LOADING)
    .union(Flags::NOSCRIPT)
    .union(Flags::NO_MULTI)
    .union(Flags::SKIP_SLOWLOG);

const PARTITION: Argument = Argument::new("partition", "integer");
const DATABASE: Argument = Argument::new("database", "integer");
const NODE_ID: Argument = Argument::new("node-id", "string");

pub(crate) const fn container(
    name: &'static str,
    summary: &'static str,
    subcommands: &'static [CommandSpec],
) -> CommandSpec {
    CommandSpec {
        name,
        arity: -2,
        docs: Docs {
            summary,
            complexity: "Depends on subcommand.",
            ..DOCS
        },
        subcommands,
        ..CommandSpec::NEW
    }
}

pub(crate) const fn command(
    name: &'static str,
    arity: i32,
    handler: Handler,
    flags: Flags,
    summary: &'static str,
    arguments: &'static [Argument],
) -> CommandSpec {
    CommandSpec {
        name,
        arity,
        handler,
        flags,
        // An administrative one can replace or copy all data.
        databases: match flags.contains(Flags::ADMIN) {
            true => Databases::All,
            false => Databases::Unsaid,
        },
        secrets: Secrets::None,
        docs: Docs {
            summary,
            arguments,
            ..DOCS
        },
        ..CommandSpec::NEW
    }
}

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    container(
        "coterie",
        "Explains the commands that Redis does not have.",
        &[command(
            "coterie|help",
            2,
            Handler::Control(super::help),
            TELLS,
            "Lists these commands.",
            &[],
        )],
    ),
    container("coterie.backup", "Provides the data for backups.", BACKUP),
    container(
        "coterie.config",
        "Shows and resets the sources of settings and users.",
        CONFIG,
    ),
    CommandSpec {
        categories: Categories::CONNECTION,
        ..command(
            "coterie.consistency",
            -1,
            Handler::Control(super::consistency::consistency),
            TELLS
                .union(Flags::NOSCRIPT)
                .union(Flags::FAST)
                .union(Flags::ABOUT_CONNECTION),
            "Sets the read and write quorums of this connection.",
            CONSISTENCY_ARGUMENTS,
        )
    },
    container(
        "coterie.layout",
        "Shows and changes whether all partitions share one leader.",
        LAYOUT,
    ),
    CommandSpec {
        categories: Categories::CONNECTION,
        ..command(
            "coterie.native",
            1,
            Handler::Control(super::native::native),
            TELLS
                .union(Flags::NOSCRIPT)
                .union(Flags::NO_MULTI)
                .union(Flags::NO_AUTH)
                .union(Flags::ALLOW_BUSY)
                .union(Flags::ABOUT_CONNECTION),
            "Switches this connection to the protocol of the native client.",
            &[],
        )
    },
    container(
        "coterie.node",
        "Shows and changes the members of the cluster.",
        NODE,
    ),
    container(
        "coterie.policy",
        "Shows and changes how databases are replicated.",
        POLICY,
    ),
    CommandSpec {
        tips: &["nondeterministic_output"],
        ..command(
            "coterie.topology",
            1,
            Handler::Control(super::topology::topology),
            TELLS,
            "Returns the replicas of every partition and the state of rebalancing.",
            &[],
        )
    },
    container(
        "coterie.upgrade",
        "Reports on and finalizes upgrades.",
        UPGRADE,
    ),
];

const PLACE_OF_PART: Argument = Argument::one_of(
    "place",
    &[
        Argument::new("length", "integer"),
        Argument::new("expiry", "integer").after("NEW"),
    ],
);
const PIECES: Argument = Argument::new("serialized-value", "string").flagged(&["multiple"]);

const BACKUP: &[CommandSpec] = &[
    command(
        "coterie.backup|help",
        2,
        Handler::Control(super::backup::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    command(
        "coterie.backup|state",
        2,
        Handler::Deferred(super::backup::state),
        BACKS_UP,
        "Returns the extent of the WAL and the partitions that this node leads.",
        &[],
    ),
    command(
        "coterie.backup|topology",
        2,
        Handler::Control(super::topology::topology),
        BACKS_UP,
        "Returns the members and the policies.",
        &[],
    ),
    command(
        "coterie.backup|indexes",
        2,
        Handler::Control(super::backup::indexes),
        BACKS_UP,
        "Returns the definitions and aliases of all indexes.",
        &[],
    ),
    CommandSpec {
        returns_all_values: true,
        ..command(
            "coterie.backup|metadata",
            3,
            Handler::Deferred(super::backup::metadata),
            BACKS_UP,
            "Returns the history of users, libraries, indexes, policies and settings.",
            &[Argument::new("time", "integer")],
        )
    },
    command(
        "coterie.backup|cursors",
        2,
        Handler::Deferred(super::backup::cursors),
        BACKS_UP,
        "Returns the position of each partition in the WAL.",
        &[],
    ),
    command(
        "coterie.backup|fingerprint",
        3,
        Handler::Deferred(super::backup::fingerprint),
        BACKS_UP,
        "Returns a hash of the WAL's records before an offset.",
        &[Argument::new("offset", "integer")],
    ),
    CommandSpec {
        returns_all_values: true,
        ..command(
            "coterie.backup|base",
            3,
            Handler::Deferred(super::backup::base),
            BACKS_UP,
            "Prepares a snapshot of a partition for reading.",
            &[PARTITION],
        )
    },
    CommandSpec {
        returns_all_values: true,
        ..command(
            "coterie.backup|snapshot",
            3,
            Handler::Deferred(super::backup::snapshot),
            BACKS_UP,
            "Prepares the next part of a partition's snapshot for reading.",
            &[PARTITION],
        )
    },
    CommandSpec {
        returns_all_values: true,
        ..command(
            "coterie.backup|log",
            5,
            Handler::Deferred(super::backup::log),
            BACKS_UP,
            "Prepares the next changes of some partitions for reading.",
            &[
                Argument::new("from", "integer"),
                Argument::new("until", "integer"),
                Argument::new("partitions", "string"),
            ],
        )
    },
    CommandSpec {
        returns_all_values: true,
        ..command(
            "coterie.backup|read",
            2,
            Handler::Control(super::backup::read),
            BACKS_UP,
            "Returns the next chunk of what was prepared.",
            &[],
        )
    },
    command(
        "coterie.backup|cut",
        2,
        Handler::Deferred(super::backup::cut),
        BACKS_UP,
        "Returns an offset before which the WAL has all acknowledged writes.",
        &[],
    ),
    command(
        "coterie.backup|digest",
        3,
        Handler::Deferred(super::backup::digest),
        BACKS_UP,
        "Returns a checksum of a partition, as its leader has it.",
        &[PARTITION],
    ),
    command(
        "coterie.backup|headroom",
        3,
        Handler::Control(super::backup::headroom),
        BACKS_UP,
        "Lets a restore exceed maxmemory a little.",
        &[Argument::new("seconds", "integer")],
    ),
    command(
        "coterie.backup|loading",
        3,
        Handler::Deferred(super::backup::loading),
        BACKS_UP,
        "Keeps clients from the data during a restore.",
        &[Argument::new("on-or-off", "string")],
    ),
    command(
        "coterie.backup|done",
        -3,
        Handler::Deferred(super::backup::done),
        BACKS_UP,
        "Records the time of the last good backup.",
        &[
            Argument::new("time", "integer"),
            Argument::new("previous-time", "integer").optional(),
            Argument::new("node-id-and-offset", "string").flagged(&["optional", "multiple"]),
        ],
    ),
    CommandSpec {
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS),
        keys: Keys::SECOND,
        key_specs: &[KeySpec::range(
            KeyFlags::RW.union(KeyFlags::UPDATE),
            2,
            0,
            1,
        )],
        ..command(
            "coterie.backup|append",
            -5,
            Handler::Data(crate::commands::dump::append::append),
            Flags::WRITE.union(Flags::DENYOOM),
            "Writes a serialized part of a large value.",
            &[Argument::key("key"), PLACE_OF_PART, PIECES],
        )
    },
    CommandSpec {
        secrets: Secrets::From(2),
        ..command(
            "coterie.backup|load",
            3,
            Handler::Deferred(super::load::load),
            BACKS_UP.union(Flags::WRITE).union(Flags::DENYOOM),
            "Stores the keys of a small RDB file in a standalone server.",
            &[Argument::new("file", "string")],
        )
    },
];

const NODE: &[CommandSpec] = &[
    command(
        "coterie.node|help",
        2,
        Handler::Control(super::node::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    command(
        "coterie.node|list",
        2,
        Handler::Control(super::node::list),
        TELLS,
        "Lists the members.",
        &[],
    ),
    command(
        "coterie.node|drain",
        3,
        Handler::Deferred(super::node::drain),
        CHANGES,
        "Moves the partitions of a node to other nodes.",
        &[NODE_ID],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.node|recover",
        -2,
        Handler::Deferred(super::recover::recover),
        CHANGES.union(Flags::NO_MULTI),
        "Plans or carries out the recovery from a lost majority.",
        &[Argument::new("plan-id", "string").optional()],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.node|remove",
        3,
        Handler::Deferred(super::node::remove),
        CHANGES,
        "Removes a node from the cluster.",
        &[NODE_ID],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.node|replace",
        4,
        Handler::Deferred(super::node::replace),
        CHANGES,
        "Replaces a node by another one, which gets its partitions.",
        &[
            Argument::new("old-node-id", "string"),
            Argument::new("new-node-id", "string"),
        ],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.node|restart",
        -2,
        Handler::Deferred(super::node::restart),
        CHANGES.union(Flags::NO_MULTI),
        "Shuts this node down gracefully and starts it again.",
        &[Argument::word("force", "FORCE").optional()],
    )
    .audited(Audit::Cluster),
    command(
        "coterie.node|resume",
        3,
        Handler::Deferred(super::node::resume),
        CHANGES,
        "Cancels the draining or the replacement of a node.",
        &[NODE_ID],
    )
    .audited(Audit::Cluster),
];

const CONFIG: &[CommandSpec] = &[
    command(
        "coterie.config|help",
        2,
        Handler::Control(super::config::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    command(
        "coterie.config|reset",
        4,
        Handler::Agreed(super::config::reset),
        CHANGES.union(Flags::NO_MULTI),
        "Hands a setting or a user back to the files.",
        &[
            Argument::one_of(
                "kind",
                &[
                    Argument::word("setting", "SETTING"),
                    Argument::word("user", "USER"),
                ],
            ),
            Argument::new("name", "string"),
        ],
    )
    .audited(Audit::Settings),
    command(
        "coterie.config|sources",
        2,
        Handler::Control(super::config::sources),
        TELLS.union(Flags::ADMIN).union(Flags::NOSCRIPT),
        "Returns the settings and users with their sources.",
        &[],
    ),
];

const LAYOUT: &[CommandSpec] = &[
    command(
        "coterie.layout|help",
        2,
        Handler::Control(super::layout::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    command(
        "coterie.layout|get",
        2,
        Handler::Control(super::layout::get),
        TELLS,
        "Returns the layout of the cluster.",
        &[],
    ),
    command(
        "coterie.layout|set",
        3,
        Handler::Deferred(super::layout::set),
        CHANGES,
        "Changes the layout of the cluster.",
        &[Argument::one_of(
            "layout",
            &[
                Argument::word("single", "SINGLE"),
                Argument::word("sharded", "SHARDED"),
                Argument::word("auto", "AUTO"),
            ],
        )],
    )
    .audited(Audit::Cluster),
];

const UPGRADE: &[CommandSpec] = &[
    command(
        "coterie.upgrade|help",
        2,
        Handler::Control(super::upgrade::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    command(
        "coterie.upgrade|status",
        2,
        Handler::Deferred(super::upgrade::status),
        CHANGES,
        "Returns whether the last upgrade can be rolled back.",
        &[],
    ),
    command(
        "coterie.upgrade|finalize",
        2,
        Handler::Deferred(super::upgrade::finalize),
        CHANGES,
        "Makes an upgrade permanent.",
        &[],
    )
    .audited(Audit::Cluster),
];

const POLICY: &[CommandSpec] = &[
    command(
        "coterie.policy|help",
        2,
        Handler::Control(super::policy::help),
        TELLS,
        "Lists the subcommands.",
        &[],
    ),
    CommandSpec {
        locks: Locks::All,
        ..command(
            "coterie.policy|get",
            3,
            Handler::Control(super::policy::get),
            TELLS,
            "Returns how a database is replicated.",
            &[DATABASE],
        )
    },
    CommandSpec {
        databases: Databases::Configures,
        audit: Some(Audit::Settings),
        ..command(
            "coterie.policy|set",
            -5,
            Handler::Deferred(super::policy::set),
            CHANGES,
            "Changes how a database is replicated.",
            &[
                DATABASE,
                Argument::block(
                    "name_value",
                    &[
                        Argument::new("name", "string"),
                        Argument::new("value", "string"),
                    ],
                )
                .flagged(&["multiple"]),
            ],
        )
    },
];

const CONSISTENCY_ARGUMENTS: &[Argument] = &[Argument::one_of(
    "levels",
    &[
        Argument::block(
            "read_write",
            &[
                Argument::new("read-quorum", "string")
                    .after("READ")
                    .optional(),
                Argument::new("write-quorum", "string")
                    .after("WRITE")
                    .optional(),
            ],
        ),
        Argument::word("default", "DEFAULT"),
    ],
)
.optional()];
