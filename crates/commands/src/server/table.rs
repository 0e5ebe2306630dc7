//! Command table of the server commands.

use coterie_executor::spec::{
    Audit, Categories, CommandSpec, Databases, Flags, Handler, Secrets, command, integer, one_of,
    word,
};

use super::{background_save, last_save, lolwut, monitor, rewrite_log, role, save, shutdown, time};

/// Common properties of the server commands.
const SERVER: CommandSpec = CommandSpec::NEW.group("server");

/// The server commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("time", 1, SERVER)
        .describing_server()
        .handler(Handler::Control(time))
        .summary("Returns the server's time.")
        .flags(&[Flags::ANYTIME, Flags::FAST])
        .tips(&["nondeterministic_output"])
        .since("2.6.0"),
    command("lastsave", 1, SERVER)
        .handler(Handler::Control(last_save))
        .summary("Returns when the RDB file was last written.")
        .flags(&[Flags::ANYTIME, Flags::FAST])
        .categories(&[Categories::DANGEROUS, Categories::ADMIN])
        .tips(&["nondeterministic_output"]),
    command("save", 1, SERVER)
        .handler(Handler::Deferred(save))
        .summary("Writes a checkpoint and the RDB file, and waits for them.")
        .flags(&[
            Flags::ADMIN,
            Flags::NOSCRIPT,
            Flags::NO_ASYNC_LOADING,
            Flags::NO_MULTI,
        ])
        .complexity("O(N) for N keys"),
    command("bgsave", -1, SERVER)
        .handler(Handler::Control(background_save))
        .summary("Writes a checkpoint and the RDB file in the background.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_ASYNC_LOADING])
        .secrets(Secrets::None)
        .history(&[("3.2.2", "The option `SCHEDULE`.")])
        .arguments(&[word("schedule", "SCHEDULE").since("3.2.2").optional()]),
    command("bgrewriteaof", 1, SERVER)
        .handler(Handler::Control(rewrite_log))
        .summary("Makes a checkpoint in the background, so that the log before it can be deleted.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_ASYNC_LOADING]),
    command("shutdown", -1, SERVER)
        .with_stale_users()
        .handler(Handler::Deferred(shutdown))
        .summary("Stops the server.")
        .flags(&[
            Flags::ADMIN,
            Flags::NOSCRIPT,
            Flags::ANYTIME,
            Flags::NO_MULTI,
            Flags::ALLOW_BUSY,
        ])
        .audited(Audit::Cluster)
        .secrets(Secrets::None)
        .complexity("O(1), or O(N) to save N keys")
        .history(&[("7.0.0", "The options `NOW`, `FORCE` and `ABORT`.")])
        .arguments(&[
            one_of(
                "nosave_save",
                &[word("nosave", "NOSAVE"), word("save", "SAVE")],
            )
            .optional(),
            word("now", "NOW").since("7.0.0").optional(),
            word("force", "FORCE").since("7.0.0").optional(),
            word("abort", "ABORT").since("7.0.0").optional(),
        ]),
    command("lolwut", -1, SERVER)
        .handler(Handler::Control(lolwut))
        .summary("Shows a picture and the version.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .since("5.0.0")
        .complexity("")
        .arguments(&[integer("version").after("VERSION").optional()]),
    command("role", 1, SERVER)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(role))
        .summary("Returns whether the server is a master, a replica or a sentinel.")
        .flags(&[Flags::NOSCRIPT, Flags::ANYTIME, Flags::FAST])
        .categories(&[Categories::DANGEROUS, Categories::ADMIN])
        .since("2.8.12"),
    command("monitor", 1, SERVER)
        .handler(Handler::Control(monitor))
        .summary("Shows every command the server executes.")
        .flags(&[
            Flags::ADMIN,
            Flags::NOSCRIPT,
            Flags::ANYTIME,
            Flags::ABOUT_CONNECTION,
        ])
        // It shows the keys in other clients' requests.
        .databases(Databases::All)
        .complexity(""),
];
