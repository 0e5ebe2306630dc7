//! Table of the subcommands of `SENTINEL`.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, Secrets, command, container, string,
};

const MASTER_NAME: &[Argument] = &[string("master-name")];

/// A server of Redis 7.0 that holds data lacks these commands, which a later version says to ACL rules.
const SENTINEL: CommandSpec = CommandSpec::NEW
    .at_sentinel_port()
    .with_stale_users()
    .flags(&[Flags::ANYTIME])
    .group("sentinel")
    .since("7.2.0")
    .complexity("O(N) where N is the number of partitions and members.");

/// Administrative, as in Sentinel. A user without `@dangerous` must not get an answer by default: StackExchange.Redis
/// takes a server that answers `SENTINEL MASTERS` for a sentinel without data, unless `INFO` tells it better.
const QUESTION: CommandSpec = SENTINEL
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
    .secrets(Secrets::None);

/// A subcommand that is refused.
const REFUSED: CommandSpec = QUESTION
    .handler(Handler::Control(super::refuse))
    .summary("Always an error: the cluster manages failover itself.")
    // `SET` and `CONFIG` carry passwords.
    .secrets(Secrets::From(2));

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("sentinel", SENTINEL)
    .at_sentinel_port()
    .with_stale_users()
    .summary("Answers what clients ask a sentinel.")
    .subcommands(SUBCOMMANDS)];

const SUBCOMMANDS: &[CommandSpec] = &[
    command("sentinel|ckquorum", 3, QUESTION)
        .handler(Handler::Control(super::check_quorum))
        .summary("Tells whether a majority of the members is alive.")
        .arguments(MASTER_NAME),
    command("sentinel|get-master-addr-by-name", 3, QUESTION)
        .handler(Handler::Control(super::master_address))
        .summary("Returns the address of the node to connect to.")
        .arguments(MASTER_NAME),
    command("sentinel|master", 3, QUESTION)
        .handler(Handler::Control(super::master))
        .summary("Describes the node to connect to.")
        .arguments(MASTER_NAME),
    command("sentinel|masters", 2, QUESTION)
        .handler(Handler::Control(super::masters))
        .summary("Describes the node to connect to, under each configured name."),
    command("sentinel|myid", 2, QUESTION)
        .handler(Handler::Control(super::my_id))
        .summary("Returns the id of this node."),
    command("sentinel|replicas", 3, QUESTION)
        .handler(Handler::Control(super::replicas))
        .summary("Describes the members besides the master.")
        .arguments(MASTER_NAME),
    command("sentinel|sentinels", 3, QUESTION)
        .handler(Handler::Control(super::sentinels))
        .summary("Describes the members besides this node.")
        .arguments(MASTER_NAME),
    command("sentinel|slaves", 3, QUESTION)
        .handler(Handler::Control(super::replicas))
        .summary("Describes the members besides the master.")
        .arguments(MASTER_NAME),
    command("sentinel|help", 2, SENTINEL)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .secrets(Secrets::None),
    command("sentinel|config", -2, REFUSED),
    command("sentinel|debug", -2, REFUSED),
    command("sentinel|failover", -2, REFUSED),
    command("sentinel|flushconfig", -2, REFUSED),
    command("sentinel|info-cache", -2, REFUSED),
    command("sentinel|is-master-down-by-addr", -2, REFUSED),
    command("sentinel|monitor", -2, REFUSED),
    command("sentinel|pending-scripts", -2, REFUSED),
    command("sentinel|remove", -2, REFUSED),
    command("sentinel|reset", -2, REFUSED),
    command("sentinel|set", -2, REFUSED),
    command("sentinel|simulate-failure", -2, REFUSED),
];
