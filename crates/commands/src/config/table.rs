//! Table of the configuration commands.

use coterie_executor::spec::{
    Audit, CommandSpec, Flags, Handler, Locks, Metadata, Secrets, block, command, container, string,
};

use super::{get, help, reset_statistics, rewrite, set};

/// Common properties of the subcommands of `CONFIG`.
const CONFIG: CommandSpec = CommandSpec::NEW
    .about(Metadata::Settings)
    .flags(&[Flags::ANYTIME])
    .group("server")
    .since("2.0.0");

/// An administrative subcommand.
const ADMIN: CommandSpec = CONFIG.flags(&[Flags::ADMIN, Flags::NOSCRIPT]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("config", CONFIG)
    .summary("Reads and changes settings.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("config|get", -3, ADMIN)
        .with_stale_users()
        .handler(Handler::Control(get))
        .summary("Returns the settings whose names match patterns.")
        .secrets(Secrets::None)
        .complexity("O(N) for N settings")
        .history(&[("7.0.0", "Several patterns in one call.")])
        .arguments(&[block("parameter", &[string("parameter")]).multiple()]),
    command("config|set", -4, ADMIN)
        .handler(Handler::Agreed(set))
        .summary("Changes settings while the server runs, all of them or none.")
        .audited(Audit::Settings)
        .secrets(Secrets::Settings(2))
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(N) for N settings")
        .history(&[("7.0.0", "Several settings in one call.")])
        .arguments(&[block("parameter_value", &[string("parameter"), string("value")]).multiple()]),
    command("config|resetstat", 2, ADMIN)
        .handler(Handler::Control(reset_statistics))
        .summary("Sets the counters of INFO back to zero.")
        .locks(Locks::All)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    command("config|rewrite", 2, ADMIN)
        .handler(Handler::Deferred(rewrite))
        .summary("Writes the current settings to the configuration file.")
        .audited(Audit::Settings)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("2.8.0"),
    command("config|help", 2, CONFIG)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands.")
        .since("5.0.0"),
];
