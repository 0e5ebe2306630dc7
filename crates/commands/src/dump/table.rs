//! Command table of `DUMP`, `RESTORE` and `MIGRATE`.

use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Secrets, block, command,
    integer, key, string, word,
};

use super::{dump, migrate, restore};

/// Common properties of these commands.
const GENERIC: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::KEYSPACE])
    .group("generic")
    .since("2.6.0");

/// `DUMP`, `RESTORE` and `MIGRATE`.
pub static COMMANDS: &[CommandSpec] = &[
    command("dump", 2, GENERIC)
        .handler(Handler::Data(dump))
        .summary("Returns a serialized value, from which RESTORE creates the same value.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .complexity("O(N) for a value of N bytes")
        .arguments(&[KEY]),
    command("migrate", -6, GENERIC)
        .handler(Handler::Deferred(migrate::migrate))
        .summary("Moves keys to another server.")
        .flags(&[Flags::WRITE])
        .categories(&[Categories::DANGEROUS])
        .key_specs(&[
            KeySpec::at(KeyFlags::TAKES, 3),
            KeySpec::rest(KeyFlags::TAKES.union(KeyFlags::INCOMPLETE), 1).behind("KEYS", -2),
        ])
        .positions(Keys::Found(migrate::keys))
        .secrets(Secrets::From(6))
        .tips(&["nondeterministic_output"])
        .complexity("That of DUMP and DEL here, and of RESTORE on the other server.")
        .arguments(&[
            string("host"),
            integer("port"),
            KEY,
            integer("destination-db"),
            integer("timeout"),
            word("copy", "COPY").optional(),
            word("replace", "REPLACE").optional(),
            string("password").after("AUTH").optional(),
            block(
                "username_password",
                &[string("username"), string("password")],
            )
            .after("AUTH2")
            .optional(),
            key("keys").after("KEYS").zero_or_more(),
        ]),
    command("restore", -4, GENERIC)
        .handler(Handler::Data(restore))
        .summary("Creates a key from a value that DUMP has serialized.")
        .flags(&[Flags::GROWS])
        .categories(&[Categories::DANGEROUS])
        .keys(&[KeySpec::first(KeyFlags::REPLACES)])
        .complexity("O(N) for a value of N bytes; O(N log N) for a sorted set")
        .history(&[
            ("3.0.0", "New option `REPLACE`."),
            ("5.0.0", "New option `ABSTTL`."),
            ("5.0.0", "New options `IDLETIME` and `FREQ`."),
        ])
        .arguments(&[
            KEY,
            integer("ttl"),
            string("serialized-value"),
            word("replace", "REPLACE").since("3.0.0").optional(),
            word("absttl", "ABSTTL").since("5.0.0").optional(),
            integer("seconds")
                .after("IDLETIME")
                .since("5.0.0")
                .optional(),
            integer("frequency").after("FREQ").since("5.0.0").optional(),
        ]),
];
