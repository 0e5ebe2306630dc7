//! Table of the function commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Metadata,
    command, container, integer, one_of, string, word,
};

use super::{call, manage, show};
use crate::scripts::{keys_of_script, kill, of_function};

/// Note for the keys of `FCALL`.
const NOTE: &str =
    "The server can't tell how a function uses its keys: it is assumed to read and change them.";

const ARGUMENTS: &[Argument] = &[
    string("function"),
    integer("numkeys"),
    KEY.zero_or_more(),
    string("arg").zero_or_more(),
];

/// Common properties of the function commands.
const FUNCTION: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::SCRIPTING])
    .group("scripting")
    .since("7.0.0");

/// Common properties of `FCALL` and `FCALL_RO`.
const CALL: CommandSpec = FUNCTION
    .flags(&[
        Flags::NOSCRIPT,
        Flags::STALE,
        Flags::SKIP_MONITOR,
        Flags::NO_MANDATORY_KEYS,
        Flags::CALLS_FUNCTION,
    ])
    .positions(Keys::Found(keys_of_script))
    .declares(of_function)
    .complexity("That of the function")
    .arguments(ARGUMENTS);

/// A subcommand of `FUNCTION`.
const SUBCOMMAND: CommandSpec = FUNCTION.about(Metadata::Functions);

/// A subcommand that changes libraries.
const CHANGE: CommandSpec = SUBCOMMAND
    .flags(&[Flags::WRITE, Flags::NOSCRIPT])
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]);

/// `FCALL`, `FCALL_RO` and `FUNCTION`.
pub static COMMANDS: &[CommandSpec] = &[
    command("fcall", -3, CALL)
        .handler(Handler::Script(call::fcall))
        .summary("Calls a function.")
        .flags(&[Flags::MAY_REPLICATE])
        .key_specs(&[KeySpec::counted(KeyFlags::EXCHANGES, 2).noted(NOTE)]),
    command("fcall_ro", -3, CALL)
        .handler(Handler::Script(call::fcall_ro))
        .summary("Calls a function that only reads.")
        .flags(&[Flags::READONLY])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 2).noted(NOTE)]),
    container("function", FUNCTION)
        .summary("Commands about functions.")
        .subcommands(SUBCOMMANDS),
];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("function|delete", 3, CHANGE)
        .handler(Handler::Deferred(manage::delete))
        .summary("Removes a library and its functions.")
        .arguments(&[string("library-name")]),
    command("function|dump", 2, SUBCOMMAND)
        .handler(Handler::Control(show::dump))
        .summary("Returns all libraries in one payload.")
        .flags(&[Flags::NOSCRIPT])
        .complexity("O(N) for N functions"),
    command("function|flush", -2, CHANGE)
        .handler(Handler::Deferred(manage::flush))
        .summary("Removes all libraries.")
        .complexity("O(N) for N functions")
        .arguments(&[one_of("async", &[word("async", "ASYNC"), word("sync", "SYNC")]).optional()]),
    command("function|help", 2, SUBCOMMAND)
        .describing_server()
        .handler(Handler::Control(show::help))
        .summary("Describes the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("function|kill", 2, SUBCOMMAND)
        .with_stale_users()
        .handler(Handler::Deferred(kill))
        .summary("Stops a function that runs for too long.")
        .flags(&[Flags::NOSCRIPT, Flags::ALLOW_BUSY])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
    command("function|list", -2, SUBCOMMAND)
        .handler(Handler::Control(show::list))
        .summary("Shows the libraries and their functions.")
        .flags(&[Flags::NOSCRIPT])
        .tips(&["nondeterministic_output_order"])
        .complexity("O(N) for N functions")
        .arguments(&[
            string("library-name-pattern")
                .after("LIBRARYNAME")
                .optional(),
            word("withcode", "WITHCODE").optional(),
        ]),
    command("function|load", -3, CHANGE)
        .handler(Handler::Deferred(manage::load))
        .summary("Adds a library.")
        .flags(&[Flags::DENYOOM])
        .complexity("O(N) for N bytes of code")
        .arguments(&[
            word("replace", "REPLACE").optional(),
            string("function-code"),
        ]),
    command("function|restore", -3, CHANGE)
        .handler(Handler::Deferred(manage::restore))
        .summary("Adds the libraries of a payload.")
        .flags(&[Flags::DENYOOM])
        .complexity("O(N) for N functions")
        .arguments(&[
            string("serialized-value"),
            one_of(
                "policy",
                &[
                    word("flush", "FLUSH"),
                    word("append", "APPEND"),
                    word("replace", "REPLACE"),
                ],
            )
            .optional(),
        ]),
    command("function|stats", 2, SUBCOMMAND)
        .handler(Handler::Control(show::stats))
        .summary("Returns the running function, and the number of functions.")
        .flags(&[Flags::NOSCRIPT, Flags::ALLOW_BUSY])
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_shards",
            "response_policy:special",
        ]),
];
