//! Table of the script commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Precedes,
    command, container, integer, one_of, string, word,
};

use super::{declaration, keys_of_script, manage, run};

/// Note for the keys of `EVAL`.
const NOTE: &str =
    "The server can't tell how a script uses its keys: it is assumed to read and change them.";

const WITH_SCRIPT: &[Argument] = &[
    string("script"),
    integer("numkeys"),
    KEY.zero_or_more(),
    string("arg").zero_or_more(),
];
const WITH_DIGEST: &[Argument] = &[
    string("sha1"),
    integer("numkeys"),
    KEY.zero_or_more(),
    string("arg").zero_or_more(),
];

/// Common properties of the script commands.
const SCRIPTING: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::SCRIPTING])
    .group("scripting");

/// A command that runs a script.
const EVAL: CommandSpec = SCRIPTING
    .flags(&[
        Flags::NOSCRIPT,
        Flags::STALE,
        Flags::SKIP_MONITOR,
        Flags::NO_MANDATORY_KEYS,
    ])
    .positions(Keys::Found(keys_of_script))
    .complexity("That of the script");

/// `EVAL` and related commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("eval", -3, EVAL)
        .handler(Handler::Script(run::eval))
        .summary("Executes a Lua script.")
        .flags(&[Flags::MAY_REPLICATE])
        .key_specs(&[KeySpec::counted(KeyFlags::EXCHANGES, 2).noted(NOTE)])
        .declares(declaration::of_text)
        .since("2.6.0")
        .arguments(WITH_SCRIPT),
    command("eval_ro", -3, EVAL)
        .handler(Handler::Script(run::eval_ro))
        .summary("Executes a Lua script that only reads.")
        .flags(&[Flags::READONLY])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 2).noted(NOTE)])
        .declares(declaration::of_text)
        .since("7.0.0")
        .arguments(WITH_SCRIPT),
    command("evalsha", -3, EVAL)
        .handler(Handler::Script(run::evalsha))
        .summary("Executes a stored script, given its SHA1 digest.")
        .flags(&[Flags::MAY_REPLICATE])
        .key_specs(&[KeySpec::counted(KeyFlags::EXCHANGES, 2)])
        .declares(declaration::of_digest)
        .since("2.6.0")
        .arguments(WITH_DIGEST),
    command("evalsha_ro", -3, EVAL)
        .handler(Handler::Script(run::evalsha_ro))
        .summary("Executes a stored script that only reads, given its SHA1 digest.")
        .flags(&[Flags::READONLY])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 2)])
        .declares(declaration::of_digest)
        .since("7.0.0")
        .arguments(WITH_DIGEST),
    container("script", SCRIPTING)
        .summary("Commands about scripts.")
        .since("2.6.0")
        .subcommands(SUBCOMMANDS),
];

const SUBCOMMANDS: &[CommandSpec] = &[
    command("script|debug", 3, SCRIPTING)
        .handler(Handler::Control(manage::debug))
        .summary("Chooses how scripts are debugged.")
        .flags(&[Flags::NOSCRIPT])
        .since("3.2.0")
        .arguments(&[one_of(
            "mode",
            &[word("yes", "YES"), word("sync", "SYNC"), word("no", "NO")],
        )]),
    command("script|exists", -3, SCRIPTING)
        .handler(Handler::Control(manage::exists))
        .summary("Returns which scripts are stored.")
        .flags(&[Flags::NOSCRIPT])
        .tips(&[
            "request_policy:all_shards",
            "response_policy:agg_logical_and",
        ])
        .since("2.6.0")
        .complexity("O(1) for each script")
        .arguments(&[string("sha1").multiple()]),
    command("script|flush", -2, SCRIPTING)
        .handler(Handler::Deferred(manage::flush))
        .summary("Removes all stored scripts.")
        .flags(&[Flags::NOSCRIPT])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("2.6.0")
        .complexity("O(N) for N scripts")
        .history(&[("6.2.0", "Takes ASYNC and SYNC.")])
        .arguments(&[
            one_of("async", &[word("async", "ASYNC"), word("sync", "SYNC")])
                .since("6.2.0")
                .optional(),
        ]),
    command("script|help", 2, SCRIPTING)
        .describing_server()
        .handler(Handler::Control(manage::help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME])
        .since("5.0.0"),
    command("script|kill", 2, SCRIPTING)
        .with_stale_users()
        .handler(Handler::Deferred(manage::kill))
        .summary("Stops a script that runs for too long.")
        .flags(&[Flags::NOSCRIPT, Flags::ALLOW_BUSY])
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .since("2.6.0"),
    command("script|load", 3, SCRIPTING)
        .handler(Handler::Deferred(manage::load))
        .summary("Stores a script, to be called by its SHA1 digest.")
        .flags(&[Flags::NOSCRIPT, Flags::STALE])
        .precedes(Precedes::Repeatably)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("2.6.0")
        .complexity("O(N) for N bytes of code")
        .arguments(&[string("script")]),
    command("script|show", 3, SCRIPTING)
        .handler(Handler::Control(manage::show))
        .summary("Returns the text of a stored script.")
        .flags(&[Flags::NOSCRIPT, Flags::STALE])
        .since("8.0.0")
        .arguments(&[string("sha1")]),
];
