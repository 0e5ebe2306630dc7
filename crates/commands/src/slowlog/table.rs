//! Command table of `SLOWLOG`.

use coterie_executor::spec::{
    CommandSpec, Databases, Flags, Handler, Secrets, command, container, integer,
};

use super::{get, help, len, reset};

/// Common properties of the subcommands of `SLOWLOG`.
const SLOWLOG: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::ANYTIME])
    .group("server")
    .since("2.2.12");

/// `SLOWLOG` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[container("slowlog", SLOWLOG)
    .summary("Manages the log of slow commands.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("slowlog|get", -2, SLOWLOG)
        .describing_server()
        .for_other_consoles()
        .handler(Handler::Control(get))
        .summary("Lists the latest slow commands.")
        .flags(&[Flags::ADMIN])
        // It shows the keys in other clients' requests.
        .databases(Databases::All)
        .secrets(Secrets::None)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .complexity("O(N) for N entries")
        .history(&[("4.0.0", "Address and name of the client.")])
        .arguments(&[integer("count").optional()]),
    command("slowlog|len", 2, SLOWLOG)
        .describing_server()
        .handler(Handler::Control(len))
        .summary("Counts the commands in the slow log.")
        .flags(&[Flags::ADMIN])
        .tips(&[
            "request_policy:all_nodes",
            "response_policy:agg_sum",
            "nondeterministic_output",
        ]),
    command("slowlog|reset", 2, SLOWLOG)
        .handler(Handler::Control(reset))
        .summary("Empties the slow log.")
        .flags(&[Flags::ADMIN])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(N) for N entries"),
    command("slowlog|help", 2, SLOWLOG)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands.")
        .since("6.2.0"),
];
