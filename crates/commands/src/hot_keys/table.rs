//! Command table of `HOTKEYS`.

use coterie_executor::spec::{
    Argument, CommandSpec, Databases, Flags, Handler, Secrets, block, command, container, integer,
    word,
};

/// Common properties of the subcommands of `HOTKEYS`.
const HOTKEYS: CommandSpec = CommandSpec::NEW
    .secrets(Secrets::None)
    .group("server")
    .since("8.6.0");

/// A subcommand that controls or reads the tracking.
const TRACKING: CommandSpec = HOTKEYS.flags(&[Flags::ADMIN, Flags::NOSCRIPT]);

/// `HOTKEYS` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[container("hotkeys", HOTKEYS)
    .summary("Finds the keys with the highest load.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("hotkeys|get", 2, TRACKING)
        .describing_server()
        .for_other_consoles()
        .handler(Handler::Control(super::get))
        .summary("Lists the keys with the highest load.")
        // It shows the keys in other clients' requests.
        .databases(Databases::All)
        .tips(&[
            "nondeterministic_output",
            "request_policy:special",
            "response_policy:special",
        ]),
    command("hotkeys|help", 2, HOTKEYS)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME])
        .since("8.6.1"),
    command("hotkeys|reset", 2, TRACKING)
        .handler(Handler::Control(super::reset))
        .summary("Forgets the load of keys.")
        .tips(&["request_policy:special"]),
    command("hotkeys|start", -2, TRACKING)
        .for_other_consoles()
        .handler(Handler::Control(super::start))
        .summary("Begins to count the load of keys.")
        .tips(&["request_policy:special"])
        .arguments(START_ARGUMENTS),
    command("hotkeys|stop", 2, TRACKING)
        .handler(Handler::Control(super::stop))
        .summary("Stops counting the load of keys.")
        .tips(&["request_policy:special"]),
];

const COUNT: Argument = integer("count");

const START_ARGUMENTS: &[Argument] = &[
    block(
        "metrics",
        &[
            COUNT,
            word("cpu", "CPU").optional(),
            word("net", "NET").optional(),
        ],
    )
    .after("METRICS"),
    integer("k").after("COUNT").optional(),
    integer("seconds").after("DURATION").optional(),
    integer("ratio").after("SAMPLE").optional(),
    block("slots", &[COUNT, integer("slot").multiple()])
        .after("SLOTS")
        .optional(),
];
