//! Table of the commands that Redis does not have.

use coterie_executor::spec::{
    Argument, Audit, Categories, CommandSpec, Databases, Flags, Handler, KEY, KeyFlags, KeySpec,
    Locks, Secrets, block, command, container, integer, one_of, string, word,
};

const PARTITION: Argument = integer("partition");
const DATABASE: Argument = integer("database");
const NODE_ID: Argument = string("node-id");

/// Common properties of the `COTERIE.*` commands.
pub(crate) const COTERIE: CommandSpec = CommandSpec::NEW
    .secrets(Secrets::None)
    .group("cluster")
    .since("7.0.0");

/// A command that changes the cluster. Like every administrative one, it can replace or copy all data.
pub(crate) const CHANGES: CommandSpec = COTERIE
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE])
    .databases(Databases::All);

/// A command that hands out data of all keys.
const BACKS_UP: CommandSpec = COTERIE
    .flags(&[
        Flags::ADMIN,
        Flags::NOSCRIPT,
        Flags::SKIP_SLOWLOG,
        Flags::NO_ASYNC_LOADING,
        Flags::NO_MULTI,
    ])
    .databases(Databases::All);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    container("coterie", COTERIE)
        .summary("Explains the commands that Redis does not have.")
        .subcommands(SUBCOMMANDS),
    container("coterie.backup", COTERIE)
        .summary("Provides the data for backups.")
        .subcommands(BACKUP),
    container("coterie.config", COTERIE)
        .summary("Shows and resets the sources of settings and users.")
        .subcommands(CONFIG),
    command("coterie.consistency", -1, COTERIE)
        .with_stale_users()
        .handler(Handler::Control(super::consistency::consistency))
        .summary("Sets the read and write quorums of this connection.")
        .flags(&[
            Flags::NOSCRIPT,
            Flags::ANYTIME,
            Flags::FAST,
            Flags::ABOUT_CONNECTION,
        ])
        .categories(&[Categories::CONNECTION])
        .arguments(CONSISTENCY_ARGUMENTS),
    container("coterie.layout", COTERIE)
        .summary("Shows and changes whether all partitions share one leader.")
        .subcommands(LAYOUT),
    command("coterie.native", 1, COTERIE)
        .with_stale_users()
        .handler(Handler::Control(super::native::native))
        .summary("Switches this connection to the protocol of the native client.")
        .flags(&[
            Flags::NOSCRIPT,
            Flags::ANYTIME,
            Flags::NO_AUTH,
            Flags::NO_MULTI,
            Flags::ALLOW_BUSY,
            Flags::ABOUT_CONNECTION,
        ])
        .categories(&[Categories::CONNECTION]),
    container("coterie.node", COTERIE)
        .with_stale_users()
        .summary("Shows and changes the members of the cluster.")
        .subcommands(NODE),
    container("coterie.policy", COTERIE)
        .summary("Shows and changes how databases are replicated.")
        .subcommands(POLICY),
    command("coterie.topology", 1, COTERIE)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::topology::topology))
        .summary("Returns the replicas of every partition and the state of rebalancing.")
        .flags(&[Flags::ANYTIME])
        .tips(&["nondeterministic_output"]),
    container("coterie.upgrade", COTERIE)
        .summary("Reports on and finalizes upgrades.")
        .subcommands(UPGRADE),
];

static SUBCOMMANDS: &[CommandSpec] = &[command("coterie|help", 2, COTERIE)
    .describing_server()
    .handler(Handler::Control(super::help))
    .summary("Lists these commands.")
    .flags(&[Flags::ANYTIME])];

const PLACE_OF_PART: Argument = one_of(
    "place",
    &[integer("length"), integer("expiry").after("NEW")],
);
const PIECES: Argument = string("serialized-value").multiple();

const BACKUP: &[CommandSpec] = &[
    command("coterie.backup|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::backup::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.backup|state", 2, BACKS_UP)
        .with_stale_users()
        .handler(Handler::Deferred(super::backup::state))
        .summary("Returns the extent of the WAL and the partitions that this node leads."),
    command("coterie.backup|topology", 2, BACKS_UP)
        .handler(Handler::Control(super::topology::topology))
        .summary("Returns the members and the policies."),
    command("coterie.backup|indexes", 2, BACKS_UP)
        .handler(Handler::Control(super::backup::indexes))
        .summary("Returns the definitions and aliases of all indexes."),
    command("coterie.backup|metadata", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::metadata))
        .summary("Returns the history of users, libraries, indexes, policies and settings.")
        .returning_all_values()
        .arguments(&[integer("time")]),
    command("coterie.backup|cursors", 2, BACKS_UP)
        .handler(Handler::Deferred(super::backup::cursors))
        .summary("Returns the position of each partition in the WAL."),
    command("coterie.backup|fingerprint", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::fingerprint))
        .summary("Returns a hash of the WAL's records before an offset.")
        .arguments(&[integer("offset")]),
    command("coterie.backup|base", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::base))
        .summary("Prepares a snapshot of a partition for reading.")
        .returning_all_values()
        .arguments(&[PARTITION]),
    command("coterie.backup|snapshot", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::snapshot))
        .summary("Prepares the next part of a partition's snapshot for reading.")
        .returning_all_values()
        .arguments(&[PARTITION]),
    command("coterie.backup|log", 5, BACKS_UP)
        .handler(Handler::Deferred(super::backup::log))
        .summary("Prepares the next changes of some partitions for reading.")
        .returning_all_values()
        .arguments(&[integer("from"), integer("until"), string("partitions")]),
    command("coterie.backup|read", 2, BACKS_UP)
        .handler(Handler::Control(super::backup::read))
        .summary("Returns the next chunk of what was prepared.")
        .returning_all_values(),
    command("coterie.backup|cut", 2, BACKS_UP)
        .handler(Handler::Deferred(super::backup::cut))
        .summary("Returns an offset before which the WAL has all acknowledged writes."),
    command("coterie.backup|digest", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::digest))
        .summary("Returns a checksum of a partition, as its leader has it.")
        .arguments(&[PARTITION]),
    command("coterie.backup|headroom", 3, BACKS_UP)
        .handler(Handler::Control(super::backup::headroom))
        .summary("Lets a restore exceed maxmemory a little.")
        .arguments(&[integer("seconds")]),
    command("coterie.backup|loading", 3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::loading))
        .summary("Keeps clients from the data during a restore.")
        .arguments(&[string("on-or-off")]),
    command("coterie.backup|done", -3, BACKS_UP)
        .handler(Handler::Deferred(super::backup::done))
        .summary("Records the time of the last good backup.")
        .arguments(&[
            integer("time"),
            integer("previous-time").optional(),
            string("node-id-and-offset").zero_or_more(),
        ]),
    command("coterie.backup|append", -5, COTERIE)
        .handler(Handler::Data(crate::dump::append::append))
        .summary("Writes a serialized part of a large value.")
        .flags(&[Flags::GROWS])
        .categories(&[Categories::KEYSPACE, Categories::DANGEROUS])
        .keys(&[KeySpec::at(KeyFlags::UPDATES, 2)])
        .arguments(&[KEY, PLACE_OF_PART, PIECES]),
    command("coterie.backup|load", 3, BACKS_UP)
        .handler(Handler::Deferred(super::load::load))
        .summary("Stores the keys of a small RDB file in a standalone server.")
        .flags(&[Flags::GROWS])
        .secrets(Secrets::From(2))
        .arguments(&[string("file")]),
];

const NODE: &[CommandSpec] = &[
    command("coterie.node|help", 2, COTERIE)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::node::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.node|list", 2, COTERIE)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::node::list))
        .summary("Lists the members.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.node|drain", 3, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::node::drain))
        .summary("Moves the partitions of a node to other nodes.")
        .audited(Audit::Cluster)
        .arguments(&[NODE_ID]),
    command("coterie.node|recover", -2, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::recover::recover))
        .summary("Plans or carries out the recovery from a lost majority.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster)
        .arguments(&[string("plan-id").optional()]),
    command("coterie.node|remove", 3, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::node::remove))
        .summary("Removes a node from the cluster.")
        .audited(Audit::Cluster)
        .arguments(&[NODE_ID]),
    command("coterie.node|replace", 4, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::node::replace))
        .summary("Replaces a node by another one, which gets its partitions.")
        .audited(Audit::Cluster)
        .arguments(&[string("old-node-id"), string("new-node-id")]),
    command("coterie.node|restart", -2, CHANGES)
        .for_other_consoles()
        .with_stale_users()
        .handler(Handler::Deferred(super::node::restart))
        .summary("Shuts this node down gracefully and starts it again.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Cluster)
        .arguments(&[word("force", "FORCE").optional()]),
    command("coterie.node|resume", 3, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::node::resume))
        .summary("Cancels the draining or the replacement of a node.")
        .audited(Audit::Cluster)
        .arguments(&[NODE_ID]),
];

const CONFIG: &[CommandSpec] = &[
    command("coterie.config|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::config::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.config|reset", 4, CHANGES)
        .handler(Handler::Agreed(super::config::reset))
        .summary("Hands a setting, a user or a role back to the files.")
        .flags(&[Flags::NO_MULTI])
        .audited(Audit::Settings)
        .arguments(&[
            one_of(
                "kind",
                &[
                    word("setting", "SETTING"),
                    word("user", "USER"),
                    word("role", "ROLE"),
                ],
            ),
            string("name"),
        ]),
    command("coterie.config|sources", 2, CHANGES)
        .with_stale_users()
        .handler(Handler::Control(super::config::sources))
        .summary("Returns the settings and users with their sources.")
        .flags(&[Flags::LOADING]),
];

const LAYOUT: &[CommandSpec] = &[
    command("coterie.layout|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::layout::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.layout|get", 2, COTERIE)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::layout::get))
        .summary("Returns the layout of the cluster.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.layout|set", 3, CHANGES)
        .handler(Handler::Deferred(super::layout::set))
        .summary("Changes the layout of the cluster.")
        .audited(Audit::Cluster)
        .arguments(&[one_of(
            "layout",
            &[
                word("single", "SINGLE"),
                word("sharded", "SHARDED"),
                word("auto", "AUTO"),
            ],
        )]),
];

const UPGRADE: &[CommandSpec] = &[
    command("coterie.upgrade|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::upgrade::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.upgrade|status", 2, CHANGES)
        .with_stale_users()
        .handler(Handler::Deferred(super::upgrade::status))
        .summary("Returns whether the last upgrade can be rolled back."),
    command("coterie.upgrade|finalize", 2, CHANGES)
        .handler(Handler::Deferred(super::upgrade::finalize))
        .summary("Makes an upgrade permanent.")
        .audited(Audit::Cluster),
];

const POLICY: &[CommandSpec] = &[
    command("coterie.policy|help", 2, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::policy::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("coterie.policy|get", 3, COTERIE)
        .describing_server()
        .handler(Handler::Control(super::policy::get))
        .summary("Returns how a database is replicated.")
        .flags(&[Flags::ANYTIME])
        .locks(Locks::All)
        .arguments(&[DATABASE]),
    command("coterie.policy|set", -5, COTERIE)
        .handler(Handler::Deferred(super::policy::set))
        .summary("Changes how a database is replicated.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE])
        .databases(Databases::Configures)
        .audited(Audit::Settings)
        .arguments(&[
            DATABASE,
            block("name_value", &[string("name"), string("value")]).multiple(),
        ]),
];

const CONSISTENCY_ARGUMENTS: &[Argument] = &[one_of(
    "levels",
    &[
        block(
            "read_write",
            &[
                string("read-quorum").after("READ").optional(),
                string("write-quorum").after("WRITE").optional(),
            ],
        ),
        word("default", "DEFAULT"),
    ],
)
.optional()];
