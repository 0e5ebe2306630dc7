//! Table of the connection commands.

use crate::executor::spec::{
    Argument, Categories, CommandSpec, Databases, Docs, Flags, Handler, Secrets,
};

/// Flags of commands that a client may call in any state.
const ANYTIME: Flags = Flags::NOSCRIPT
    .union(Flags::LOADING)
    .union(Flags::STALE)
    .union(Flags::FAST)
    .union(Flags::NO_AUTH)
    .union(Flags::ALLOW_BUSY);
/// Flags of `QUIT` and `RESET`, which end every mode of the connection.
const ENDING: Flags = ANYTIME
    .union(Flags::ABOUT_CONNECTION)
    .union(Flags::ENDS_MULTI)
    .union(Flags::WHILE_LISTENING);
const WHILE_LOADING: Flags = Flags::LOADING.union(Flags::STALE).union(Flags::FAST);

const DOCS: Docs = Docs {
    group: "connection",
    ..Docs::NEW
};

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "ping",
        arity: -1,
        handler: Handler::Control(super::ping),
        flags: Flags::FAST.union(Flags::WHILE_LISTENING),
        categories: Categories::CONNECTION,
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        docs: Docs {
            summary: "Returns PONG, or the given message.",
            arguments: &[Argument {
                name: "message",
                flags: &["optional"],
                ..Argument::NEW
            }],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "echo",
        arity: 2,
        handler: Handler::Control(super::echo),
        flags: WHILE_LOADING,
        categories: Categories::CONNECTION,
        docs: Docs {
            summary: "Returns the given message.",
            arguments: &[Argument {
                name: "message",
                ..Argument::NEW
            }],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "select",
        arity: 2,
        handler: Handler::Control(super::select),
        flags: WHILE_LOADING.union(Flags::ABOUT_CONNECTION),
        categories: Categories::CONNECTION,
        databases: Databases::Selects,
        docs: Docs {
            summary: "Chooses the database of this connection.",
            arguments: &[Argument {
                name: "index",
                kind: "integer",
                ..Argument::NEW
            }],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "quit",
        arity: -1,
        handler: Handler::Control(super::quit),
        flags: ENDING,
        categories: Categories::CONNECTION,
        secrets: Secrets::None,
        docs: Docs {
            summary: "Closes this connection after all pending replies.",
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "reset",
        arity: 1,
        handler: Handler::Control(super::reset),
        flags: ENDING,
        categories: Categories::CONNECTION,
        docs: Docs {
            summary: "Resets this connection to the state of a new one.",
            since: "6.2.0",
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "auth",
        arity: -2,
        handler: Handler::Control(super::auth),
        flags: ANYTIME.union(Flags::ABOUT_CONNECTION),
        categories: Categories::CONNECTION,
        secrets: Secrets::From(1),
        docs: Docs {
            summary: "Logs in with a password.",
            complexity: "O(N), N being the number of passwords of the user",
            history: &[("6.0.0", "Takes a user's name, too.")],
            arguments: &[
                Argument {
                    name: "username",
                    since: "6.0.0",
                    flags: &["optional"],
                    ..Argument::NEW
                },
                Argument {
                    name: "password",
                    ..Argument::NEW
                },
            ],
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "hello",
        arity: -1,
        handler: Handler::Control(super::hello),
        flags: ANYTIME.union(Flags::ABOUT_CONNECTION),
        categories: Categories::CONNECTION,
        secrets: Secrets::Behind {
            word: "AUTH",
            from: 2,
            count: 2,
        },
        docs: Docs {
            summary: "Chooses the protocol, logs in, names this connection, and describes the server.",
            since: "6.0.0",
            history: &[(
                "6.2.0",
                "`protover` is optional: without arguments, only describes the server.",
            )],
            arguments: HELLO_ARGUMENTS,
            ..DOCS
        },
        ..CommandSpec::NEW
    },
];

const HELLO_ARGUMENTS: &[Argument] = &[Argument {
    name: "arguments",
    kind: "block",
    flags: &["optional"],
    arguments: &[
        Argument {
            name: "protover",
            kind: "integer",
            ..Argument::NEW
        },
        Argument {
            name: "username_password",
            kind: "block",
            token: "AUTH",
            flags: &["optional"],
            arguments: &[
                Argument {
                    name: "username",
                    ..Argument::NEW
                },
                Argument {
                    name: "password",
                    ..Argument::NEW
                },
            ],
            ..Argument::NEW
        },
        Argument {
            name: "clientname",
            token: "SETNAME",
            flags: &["optional"],
            ..Argument::NEW
        },
    ],
    ..Argument::NEW
}];
