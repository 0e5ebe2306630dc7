//! Table of the connection commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Databases, Flags, Handler, Secrets, block, command, integer,
    string,
};

/// Common properties of the connection commands.
const CONNECTION: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::FAST])
    .categories(&[Categories::CONNECTION])
    .group("connection");

/// A command that a client may call in any state.
const UNRESTRICTED: CommandSpec = CONNECTION.flags(&[
    Flags::NOSCRIPT,
    Flags::ANYTIME,
    Flags::NO_AUTH,
    Flags::ALLOW_BUSY,
    Flags::ABOUT_CONNECTION,
]);

/// `QUIT` and `RESET`, which also end every mode of the connection.
const ENDING: CommandSpec = UNRESTRICTED.flags(&[Flags::ENDS_MULTI, Flags::WHILE_LISTENING]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    command("ping", -1, CONNECTION)
        .describing_server()
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::ping))
        .summary("Returns PONG, or the given message.")
        .flags(&[Flags::WHILE_LISTENING])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(&[string("message").optional()]),
    command("echo", 2, CONNECTION)
        .describing_server()
        .handler(Handler::Control(super::echo))
        .summary("Returns the given message.")
        .flags(&[Flags::ANYTIME])
        .arguments(&[string("message")]),
    command("select", 2, CONNECTION)
        .with_stale_users()
        .handler(Handler::Control(super::select))
        .summary("Chooses the database of this connection.")
        .flags(&[Flags::ANYTIME, Flags::ABOUT_CONNECTION])
        .databases(Databases::Selects)
        .arguments(&[integer("index")]),
    command("quit", -1, ENDING)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::quit))
        .summary("Closes this connection after all pending replies.")
        .secrets(Secrets::None),
    command("reset", 1, ENDING)
        .with_stale_users()
        .handler(Handler::Control(super::reset))
        .summary("Resets this connection to the state of a new one.")
        .since("6.2.0"),
    command("auth", -2, UNRESTRICTED)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::auth))
        .summary("Logs in with a password.")
        .secrets(Secrets::From(1))
        .complexity("O(N), N being the number of passwords of the user")
        .history(&[("6.0.0", "Takes a user's name, too.")])
        .arguments(&[
            string("username").since("6.0.0").optional(),
            string("password"),
        ]),
    command("hello", -1, UNRESTRICTED)
        .at_sentinel_port()
        .with_stale_users()
        .handler(Handler::Control(super::hello))
        .summary("Chooses the protocol, logs in, names this connection, and describes the server.")
        .secrets(Secrets::Behind {
            word: "AUTH",
            from: 2,
            count: 2,
        })
        .since("6.0.0")
        .history(&[(
            "6.2.0",
            "`protover` is optional: without arguments, only describes the server.",
        )])
        .arguments(HELLO_ARGUMENTS),
];

const HELLO_ARGUMENTS: &[Argument] = &[block(
    "arguments",
    &[
        integer("protover"),
        block(
            "username_password",
            &[string("username"), string("password")],
        )
        .after("AUTH")
        .optional(),
        string("clientname").after("SETNAME").optional(),
    ],
)
.optional()];
