//! Table of the `CLIENT` subcommands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, Precedes, Secrets, block, command,
    container, integer, one_of, string, word,
};

use super::filter::LATER_FILTERS;

/// Common properties of the subcommands of `CLIENT`.
const CLIENT: CommandSpec = CommandSpec::NEW
    .at_sentinel_port()
    .flags(&[Flags::ANYTIME, Flags::ABOUT_CONNECTION])
    .categories(&[Categories::CONNECTION])
    .secrets(Secrets::None)
    .group("connection");

/// A subcommand that concerns the caller's own connection.
const OWN: CommandSpec = CLIENT.flags(&[Flags::NOSCRIPT]);

/// A subcommand that affects other connections.
const ADMIN: CommandSpec = CLIENT.flags(&[Flags::ADMIN, Flags::NOSCRIPT]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("client", CLIENT)
    .at_sentinel_port()
    .summary("Commands about connections.")
    .flags(&[Flags::ABOUT_CONNECTION])
    .since("2.4.0")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("client|caching", 3, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::tracking::caching))
        .summary("Chooses whether the keys of the next command are tracked.")
        .precedes(Precedes::Repeatably)
        .since("6.0.0")
        .arguments(&[one_of("mode", &[word("yes", "YES"), word("no", "NO")])]),
    command("client|capa", -3, OWN)
        .handler(Handler::Control(super::capa))
        .summary("Tells the server what this client can handle.")
        .flags(&[Flags::ALLOW_BUSY])
        .since("8.0.0")
        .arguments(&[string("capability").multiple()]),
    command("client|getname", 2, OWN)
        .handler(Handler::Control(super::getname))
        .summary("Returns the name of this connection.")
        .since("2.6.9"),
    command("client|getredir", 2, OWN)
        .handler(Handler::Control(super::tracking::redirection))
        .summary("Returns the client that receives this connection's invalidation messages.")
        .since("6.0.0"),
    command("client|help", 2, CLIENT)
        .describing_server()
        .handler(Handler::Control(super::help))
        .summary("Lists the subcommands.")
        .since("5.0.0"),
    command("client|id", 2, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::id))
        .summary("Returns the id of this connection.")
        .since("5.0.0"),
    command("client|info", 2, OWN)
        .handler(Handler::Control(super::list::info))
        .summary("Describes this connection.")
        .tips(&["nondeterministic_output"])
        .since("6.2.0"),
    command("client|kill", -3, ADMIN)
        .for_other_consoles()
        .handler(Handler::Deferred(super::kill::kill))
        .summary("Closes connections.")
        .since("2.4.0")
        .complexity("O(N), N being the number of connections")
        .history(&[
            ("2.8.12", "Takes filters."),
            ("2.8.12", "Filter `ID`."),
            ("3.2.0", "`TYPE` can be `master`."),
            (
                "5.0.0",
                "`TYPE` calls a `slave` `replica`, and still takes the old word.",
            ),
            ("6.2.0", "Filter `LADDR`."),
        ])
        .arguments(KILL_ARGUMENTS),
    command("client|list", -2, ADMIN)
        .describing_server()
        .for_other_consoles()
        .handler(Handler::Deferred(super::list::list))
        .summary("Describes all connections, a line for each.")
        .tips(&["nondeterministic_output"])
        .since("2.4.0")
        .complexity("O(N), N being the number of connections")
        .history(&[
            ("2.8.12", "Field `id`, unique for each connection."),
            ("5.0.0", "Filter `TYPE`."),
            ("6.0.0", "Field `user`."),
            (
                "6.2.0",
                "Fields `argv-mem`, `tot-mem`, `laddr` and `redir`, and the filter `ID`.",
            ),
            ("7.0.0", "Fields `resp`, `multi-mem`, `rbs` and `rbp`."),
            ("7.0.3", "Field `ssub`."),
        ])
        .arguments(LIST_ARGUMENTS),
    command("client|maint_notifications", -3, OWN)
        .handler(Handler::Control(super::maintenance::ask_for_notices))
        .summary("Chooses whether this connection is told to move before its node leaves.")
        // Client libraries send it on each new connection. Redis lacks it, and so logs nothing.
        .logging_denials_if(|config| config.maintenance_notice > 0)
        .since("8.2.0")
        .arguments(&[
            ON_OR_OFF,
            string("type").after("MOVING-ENDPOINT-TYPE").optional(),
        ]),
    command("client|no-evict", 3, ADMIN)
        .handler(Handler::Control(super::no_evict))
        .summary("Chooses whether this connection is kept when clients use too much memory.")
        .since("7.0.0")
        .arguments(&[ON_OR_OFF]),
    command("client|no-touch", 3, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::no_touch))
        .summary("Chooses whether commands of this connection count as use of their keys.")
        .precedes(Precedes::Repeatably)
        .since("7.2.0")
        .arguments(&[ON_OR_OFF]),
    command("client|pause", -3, ADMIN)
        .handler(Handler::Deferred(super::pause))
        .summary("Suspends the commands of all clients, or only their writes.")
        .since("3.0.0")
        .history(&[("6.2.0", "Option `mode`, with `WRITE`.")])
        .arguments(PAUSE_ARGUMENTS),
    command("client|reply", 3, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::reply))
        .summary("Chooses whether commands of this connection are answered.")
        .precedes(Precedes::Repeatably)
        .since("3.2.0")
        .arguments(&[one_of(
            "on_off_skip",
            &[word("on", "ON"), word("off", "OFF"), word("skip", "SKIP")],
        )]),
    command("client|setinfo", 4, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::setinfo))
        .summary("Sets the name or version of this connection's client library.")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("7.2.0")
        .arguments(SETINFO_ARGUMENTS),
    command("client|setname", 3, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::setname))
        .summary("Sets the name of this connection.")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .since("2.6.9")
        .arguments(&[string("connection-name")]),
    command("client|tracking", -3, OWN)
        .with_stale_users()
        .handler(Handler::Control(super::tracking::tracking))
        .summary("Turns invalidation messages on or off, for a client-side cache.")
        .precedes(Precedes::Irrevocably)
        .since("6.0.0")
        .complexity("O(1); some options take longer")
        .arguments(TRACKING_ARGUMENTS),
    command("client|trackinginfo", 2, OWN)
        .handler(Handler::Control(super::tracking::info))
        .summary("Returns how this connection tracks keys for a client-side cache.")
        .since("6.2.0"),
    command("client|unblock", -3, ADMIN)
        .handler(Handler::Control(super::unblock))
        .summary("Ends a blocking command of another connection.")
        .since("5.0.0")
        .complexity("O(log N), N being the number of connections")
        .arguments(UNBLOCK_ARGUMENTS),
    command("client|unpause", 2, ADMIN)
        .handler(Handler::Deferred(super::unpause))
        .summary("Ends a CLIENT PAUSE.")
        .since("6.2.0")
        .complexity("O(N), N being the number of connections that wait"),
];

const TRACKING_ARGUMENTS: &[Argument] = &[
    one_of("status", &[word("on", "ON"), word("off", "OFF")]),
    integer("client-id").after("REDIRECT").optional(),
    string("prefix").after("PREFIX").zero_or_more_with_token(),
    word("bcast", "BCAST").optional(),
    word("optin", "OPTIN").optional(),
    word("optout", "OPTOUT").optional(),
    word("noloop", "NOLOOP").optional(),
];

const ON_OR_OFF: Argument = one_of("enabled", &[word("on", "ON"), word("off", "OFF")]);

const KILL_ARGUMENTS: &[Argument] = &[one_of(
    "filter",
    &[
        string("ip:port").deprecated_since("2.8.12"),
        one_of("new-format", KILL_FILTERS).multiple(),
    ],
)];

const KILL_FILTERS: &[Argument] = &[
    integer("client-id").after("ID").since("2.8.12").optional(),
    one_of(
        "normal_master_slave_pubsub",
        &[
            word("normal", "NORMAL"),
            word("master", "MASTER").since("3.2.0"),
            word("slave", "SLAVE"),
            word("replica", "REPLICA").since("5.0.0"),
            word("pubsub", "PUBSUB"),
        ],
    )
    .after("TYPE")
    .since("2.8.12")
    .optional(),
    string("username").after("USER").optional(),
    string("ip:port").after("ADDR").optional(),
    string("ip:port").after("LADDR").since("6.2.0").optional(),
    string("yes/no").after("SKIPME").optional(),
    LATER_FILTERS,
];

const LIST_ARGUMENTS: &[Argument] = &[
    one_of(
        "normal_master_replica_pubsub",
        &[
            word("normal", "NORMAL"),
            word("master", "MASTER"),
            word("replica", "REPLICA"),
            word("pubsub", "PUBSUB"),
        ],
    )
    .after("TYPE")
    .since("5.0.0")
    .optional(),
    block("id", &[integer("client-id").multiple()])
        .after("ID")
        .since("6.2.0")
        .optional(),
    LATER_FILTERS,
];

const PAUSE_ARGUMENTS: &[Argument] = &[
    integer("timeout"),
    one_of("mode", &[word("write", "WRITE"), word("all", "ALL")])
        .since("6.2.0")
        .optional(),
];

const SETINFO_ARGUMENTS: &[Argument] = &[one_of(
    "attr",
    &[
        string("libname").after("LIB-NAME"),
        string("libver").after("LIB-VER"),
    ],
)];

const UNBLOCK_ARGUMENTS: &[Argument] = &[
    integer("client-id"),
    one_of(
        "timeout_error",
        &[word("timeout", "TIMEOUT"), word("error", "ERROR")],
    )
    .optional(),
];
