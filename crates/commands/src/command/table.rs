//! Table of `COMMAND` and its subcommands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, command, one_of, pattern, string,
};

const NAMES: &[Argument] = &[string("command-name").zero_or_more()];

/// Common properties of `COMMAND` and its subcommands.
const COMMAND: CommandSpec = CommandSpec::NEW
    .describing_server()
    .at_sentinel_port()
    .with_stale_users()
    .flags(&[Flags::ANYTIME])
    .categories(&[Categories::CONNECTION])
    .group("server");

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[command("command", -1, COMMAND)
    .handler(Handler::Control(super::all))
    .summary("Describes all commands.")
    .tips(&["nondeterministic_output_order"])
    .since("2.8.13")
    .complexity("O(N), N being the number of commands")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("command|count", 2, COMMAND)
        .handler(Handler::Control(super::count))
        .summary("Returns the number of commands.")
        .since("2.8.13"),
    command("command|docs", -2, COMMAND)
        .handler(Handler::Control(super::docs))
        .summary("Documents commands.")
        .tips(&["nondeterministic_output_order"])
        .since("7.0.0")
        .complexity("O(N), N being the number of commands asked for")
        .arguments(NAMES),
    command("command|getkeys", -3, COMMAND)
        .handler(Handler::Control(super::getkeys))
        .summary("Finds the keys among the arguments of a command.")
        .since("2.8.13")
        .complexity("O(N), N being the number of arguments"),
    command("command|getkeysandflags", -3, COMMAND)
        .handler(Handler::Control(super::getkeysandflags))
        .summary("Finds the keys among the arguments of a command, and how it uses them.")
        .since("7.0.0")
        .complexity("O(N), N being the number of arguments"),
    command("command|help", 2, COMMAND)
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .since("5.0.0"),
    command("command|info", -2, COMMAND)
        .handler(Handler::Control(super::info))
        .summary("Describes commands.")
        .tips(&["nondeterministic_output_order"])
        .since("2.8.13")
        .complexity("O(N), N being the number of commands asked for")
        .history(&[("7.0.0", "Describes all commands when none is named.")])
        .arguments(NAMES),
    command("command|list", -2, COMMAND)
        .handler(Handler::Control(super::list))
        .summary("Lists the names of commands.")
        .tips(&["nondeterministic_output_order"])
        .since("7.0.0")
        .complexity("O(N), N being the number of commands")
        .arguments(&[one_of("filterby", FILTERS).after("FILTERBY").optional()]),
];

const FILTERS: &[Argument] = &[
    string("module-name").after("MODULE"),
    string("category").after("ACLCAT"),
    pattern("pattern").after("PATTERN"),
];
