//! Table of `CLUSTER` and related commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Databases, Flags, Handler, Locks, Secrets, block, command,
    container, integer, one_of, string, word,
};

use super::refusal::refuse;
use super::slot_stats::ORDER_ARGUMENTS;

const BY_NODES: &str = "O(N), N being the number of nodes";

const SLOT: Argument = integer("slot");
const NODE_ID: Argument = string("node-id");
const SLOT_RANGE: Argument = block(
    "start-slot_end-slot",
    &[integer("start-slot"), integer("end-slot")],
)
.multiple();

const BY_KEYS: &str = "O(N), N being the number of keys of the slot's partition";

/// Common properties of the cluster commands.
const CLUSTER: CommandSpec = CommandSpec::NEW.group("cluster").since("3.0.0");

/// A subcommand that returns information. A server outside a cluster refuses it.
const TELLS: CommandSpec = CLUSTER.flags(&[Flags::ANYTIME, Flags::IN_CLUSTER]);

/// A subcommand about another node, which is for operators.
const OF_NODE: CommandSpec = CLUSTER
    .flags(&[Flags::ADMIN, Flags::ANYTIME, Flags::IN_CLUSTER])
    .secrets(Secrets::None)
    .tips(&["nondeterministic_output"])
    .arguments(&[NODE_ID]);

/// A subcommand that would change a Redis Cluster, and is refused.
const REFUSED: CommandSpec = CLUSTER
    .handler(Handler::Control(refuse))
    .summary("Always an error, which names the alternative in this cluster.")
    .flags(&[Flags::ADMIN, Flags::STALE, Flags::IN_CLUSTER])
    .secrets(Secrets::None);

/// A command about reading from replicas.
const OF_CONNECTION: CommandSpec = CLUSTER
    .flags(&[Flags::FAST, Flags::ABOUT_CONNECTION])
    .categories(&[Categories::CONNECTION]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    container("cluster", CLUSTER)
        .summary("Commands about the cluster.")
        .subcommands(SUBCOMMANDS),
    command("readonly", 1, OF_CONNECTION)
        .with_stale_users()
        .handler(Handler::Control(super::read_only))
        .summary("Lets this connection read this node's own data, even if it is stale.")
        .flags(&[Flags::ANYTIME]),
    command("readwrite", 1, OF_CONNECTION)
        .with_stale_users()
        .handler(Handler::Control(super::read_write))
        .summary("Ends the effect of READONLY.")
        .flags(&[Flags::ANYTIME]),
    command("asking", 1, OF_CONNECTION)
        .handler(Handler::Control(super::asking))
        .summary("Accepted, and of no effect: no node answers with ASK."),
];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("cluster|count-failure-reports", 3, OF_NODE)
        .handler(Handler::Control(super::count_failure_reports))
        .summary("Returns how many members suspect a node of being dead."),
    command("cluster|countkeysinslot", 3, CLUSTER)
        .handler(Handler::Deferred(super::keys::count))
        .summary("Returns how many keys of a slot this node has.")
        .flags(&[Flags::STALE, Flags::IN_CLUSTER])
        .locks(Locks::All)
        .databases(Databases::Selected)
        .complexity(BY_KEYS)
        .arguments(&[SLOT]),
    command("cluster|getkeysinslot", 4, CLUSTER)
        .handler(Handler::Deferred(super::keys::get))
        .summary("Lists keys of a slot that this node has.")
        .flags(&[Flags::STALE, Flags::IN_CLUSTER])
        .locks(Locks::All)
        .databases(Databases::Selected)
        .tips(&["nondeterministic_output"])
        .complexity(BY_KEYS)
        .arguments(&[SLOT, integer("count")]),
    command("cluster|help", 2, TELLS)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .since("5.0.0"),
    command("cluster|info", 2, CLUSTER)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::info))
        .summary("Returns the state of the cluster.")
        // The handler refuses it outside a cluster.
        .flags(&[Flags::ANYTIME])
        .tips(&["nondeterministic_output"])
        .complexity(BY_NODES),
    command("cluster|keyslot", 3, TELLS)
        .describing_server()
        .handler(Handler::Control(super::key_slot))
        .summary("Returns the slot of a key.")
        .complexity("O(N), N being the length of the key")
        .arguments(&[string("key")]),
    command("cluster|links", 2, TELLS)
        .handler(Handler::Control(super::links))
        .summary("Lists the connections to other nodes.")
        .tips(&["nondeterministic_output"])
        .since("7.0.0")
        .complexity(BY_NODES),
    command("cluster|myid", 2, TELLS)
        .describing_server()
        .handler(Handler::Control(super::my_id))
        .summary("Returns the id of this node."),
    command("cluster|myshardid", 2, TELLS)
        .handler(Handler::Control(super::my_shard_id))
        .summary("Returns the id of the shard that this node belongs to.")
        .tips(&["nondeterministic_output"])
        .since("7.2.0"),
    command("cluster|slot-stats", -4, TELLS)
        .handler(Handler::Deferred(super::slot_stats::slot_stats))
        .summary("Returns the keys and the load of the slots that this node is the master of.")
        .locks(Locks::All)
        .databases(Databases::Selected)
        .tips(&["nondeterministic_output", "request_policy:all_shards"])
        .since("8.2.0")
        .complexity("O(N), N being the number of keys in the partitions of the slots")
        .arguments(SLOT_STATS_ARGUMENTS),
    command("cluster|nodes", 2, TELLS)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::nodes))
        .summary("Lists the members of the cluster, one per line.")
        .tips(&["nondeterministic_output"])
        .complexity(BY_NODES),
    command("cluster|replicas", 3, OF_NODE)
        .handler(Handler::Control(super::replicas))
        .summary("Lists the other replicas of the slots that a node serves as the master.")
        .since("5.0.0"),
    command("cluster|slaves", 3, OF_NODE)
        .handler(Handler::Control(super::replicas))
        .summary("Lists the other replicas of the slots that a node serves as the master.")
        .deprecated("5.0.0", "`CLUSTER REPLICAS`"),
    command("cluster|shards", 2, TELLS)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::shards))
        .summary("Lists the groups of slots with the same replicas.")
        .tips(&["nondeterministic_output"])
        .since("7.0.0")
        .complexity(BY_NODES),
    command("cluster|slots", 2, TELLS)
        .describing_server()
        .with_stale_users()
        .handler(Handler::Control(super::slots))
        .summary("Lists the ranges of slots and their nodes.")
        .tips(&["nondeterministic_output"])
        .complexity(BY_NODES)
        .deprecated("7.0.0", "`CLUSTER SHARDS`")
        .history(&[
            ("4.0.0", "Returns the ids of nodes, too."),
            ("7.0.0", "Returns more of each node's addresses."),
        ]),
    command("cluster|addslots", -3, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(&[SLOT.multiple()]),
    command("cluster|addslotsrange", -4, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .since("7.0.0")
        .arguments(&[SLOT_RANGE]),
    command("cluster|bumpepoch", 2, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .tips(&["nondeterministic_output"]),
    command("cluster|delslots", -3, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(&[SLOT.multiple()]),
    command("cluster|delslotsrange", -4, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .since("7.0.0")
        .arguments(&[SLOT_RANGE]),
    command("cluster|failover", -2, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(FAILOVER_ARGUMENTS),
    command("cluster|flushslots", 2, REFUSED).flags(&[Flags::NO_ASYNC_LOADING]),
    command("cluster|forget", 3, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(&[NODE_ID]),
    command("cluster|meet", -4, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .history(&[("4.0.0", "Takes the port for nodes, too.")])
        .arguments(&[
            string("ip"),
            integer("port"),
            integer("cluster_bus_port").since("4.0.0").optional(),
        ]),
    command("cluster|replicate", 3, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(&[NODE_ID]),
    command("cluster|reset", -2, REFUSED)
        .flags(&[Flags::NOSCRIPT])
        .arguments(RESET_ARGUMENTS),
    command("cluster|saveconfig", 2, REFUSED).flags(&[Flags::NO_ASYNC_LOADING]),
    command("cluster|set-config-epoch", 3, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(&[integer("config-epoch")]),
    command("cluster|setslot", -4, REFUSED)
        .flags(&[Flags::NO_ASYNC_LOADING])
        .arguments(SETSLOT_ARGUMENTS),
];

const SLOT_STATS_ARGUMENTS: &[Argument] = &[one_of(
    "filter",
    &[
        block(
            "start-slot_end-slot",
            &[integer("start-slot"), integer("end-slot")],
        )
        .after("SLOTSRANGE"),
        block("orderby", ORDER_ARGUMENTS).after("ORDERBY"),
    ],
)];

const FAILOVER_ARGUMENTS: &[Argument] = &[one_of(
    "options",
    &[word("force", "FORCE"), word("takeover", "TAKEOVER")],
)
.optional()];

const RESET_ARGUMENTS: &[Argument] =
    &[one_of("hard_soft", &[word("hard", "HARD"), word("soft", "SOFT")]).optional()];

const SETSLOT_ARGUMENTS: &[Argument] = &[
    SLOT,
    one_of(
        "subcommand",
        &[
            NODE_ID.after("IMPORTING"),
            NODE_ID.after("MIGRATING"),
            NODE_ID.after("NODE"),
            word("stable", "STABLE"),
        ],
    ),
];
