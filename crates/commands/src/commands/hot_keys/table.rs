//! Command table of `HOTKEYS`.

use crate::executor::spec::{Argument, CommandSpec, Databases, Docs, Flags, Handler, Secrets};

const DOCS: Docs = Docs {
    since: "8.6.0",
    group: "server",
    ..Docs::NEW
};

/// Describes a subcommand without arguments.
const fn subcommand(name: &'static str, handler: Handler, summary: &'static str) -> CommandSpec {
    CommandSpec {
        name,
        arity: 2,
        handler,
        flags: Flags::ADMIN.union(Flags::NOSCRIPT),
        secrets: Secrets::None,
        tips: &["request_policy:special"],
        docs: Docs { summary, ..DOCS },
        ..CommandSpec::NEW
    }
}

/// `HOTKEYS` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "hotkeys",
    arity: -2,
    docs: Docs {
        summary: "Finds the keys with the highest load.",
        complexity: "Depends on subcommand.",
        ..DOCS
    },
    subcommands: SUBCOMMANDS,
    ..CommandSpec::NEW
}];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec {
        tips: &[
            "nondeterministic_output",
            "request_policy:special",
            "response_policy:special",
        ],
        // It shows the keys in other clients' requests.
        databases: Databases::All,
        ..subcommand(
            "hotkeys|get",
            Handler::Control(super::get),
            "Lists the keys with the highest load.",
        )
    },
    CommandSpec {
        flags: Flags::LOADING.union(Flags::STALE),
        tips: &[],
        docs: Docs {
            summary: "Lists the subcommands.",
            since: "8.6.1",
            group: "server",
            ..Docs::NEW
        },
        ..subcommand("hotkeys|help", Handler::Control(super::help), "")
    },
    subcommand(
        "hotkeys|reset",
        Handler::Control(super::reset),
        "Forgets the load of keys.",
    ),
    CommandSpec {
        arity: -2,
        docs: Docs {
            summary: "Begins to count the load of keys.",
            arguments: START_ARGUMENTS,
            ..DOCS
        },
        ..subcommand("hotkeys|start", Handler::Control(super::start), "")
    },
    subcommand(
        "hotkeys|stop",
        Handler::Control(super::stop),
        "Stops counting the load of keys.",
    ),
];

const COUNT: Argument = Argument::new("count", "integer");

const START_ARGUMENTS: &[Argument] = &[
    Argument::block(
        "metrics",
        &[
            COUNT,
            Argument::word("cpu", "CPU").optional(),
            Argument::word("net", "NET").optional(),
        ],
    )
    .after("METRICS"),
    Argument::new("k", "integer").after("COUNT").optional(),
    Argument::new("seconds", "integer")
        .after("DURATION")
        .optional(),
    Argument::new("ratio", "integer").after("SAMPLE").optional(),
    Argument::block(
        "slots",
        &[
            COUNT,
            Argument::new("slot", "integer").flagged(&["multiple"]),
        ],
    )
    .after("SLOTS")
    .optional(),
];
