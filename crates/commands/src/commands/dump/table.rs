//! Command table of `DUMP`, `RESTORE` and `MIGRATE`.

use super::{dump, migrate, restore};
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Secrets,
};

const MOVED: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);

/// `DUMP`, `RESTORE` and `MIGRATE`.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "dump",
        arity: 2,
        handler: Handler::Data(dump),
        flags: Flags::READONLY.union(Flags::WHOLE_VALUES),
        categories: Categories::KEYSPACE,
        keys: Keys::FIRST,
        key_specs: &[KeySpec::first(KeyFlags::RO.union(KeyFlags::ACCESS))],
        tips: &["nondeterministic_output"],
        docs: Docs {
            summary: "Returns a serialized value, from which RESTORE creates the same value.",
            since: "2.6.0",
            group: "generic",
            complexity: "O(1) to access the key and additional O(N*M) to serialize it, where N is the number of Redis objects composing the value and M their average size. For small string values the time complexity is thus O(1)+O(1*M) where M is small, so simply O(1).",
            arguments: &[Argument::key("key")],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "migrate",
        arity: -6,
        handler: Handler::Deferred(migrate::migrate),
        flags: Flags::WRITE.union(Flags::MOVABLEKEYS),
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS),
        keys: Keys::Found(migrate::keys),
        key_specs: &[
            KeySpec::range(MOVED, 3, 0, 1),
            KeySpec::range(MOVED.union(KeyFlags::INCOMPLETE), 0, -1, 1).behind("KEYS", -2),
        ],
        secrets: Secrets::From(6),
        tips: &["nondeterministic_output"],
        docs: Docs {
            summary: "Moves keys to another server.",
            since: "2.6.0",
            group: "generic",
            complexity: "That of DUMP and DEL here, and of RESTORE on the other server.",
            arguments: &[
                Argument::new("host", "string"),
                Argument::new("port", "integer"),
                Argument::key("key"),
                Argument::new("destination-db", "integer"),
                Argument::new("timeout", "integer"),
                Argument::word("copy", "COPY").optional(),
                Argument::word("replace", "REPLACE").optional(),
                Argument::new("password", "string").after("AUTH").optional(),
                Argument::block(
                    "username_password",
                    &[
                        Argument::new("username", "string"),
                        Argument::new("password", "string"),
                    ],
                )
                .after("AUTH2")
                .optional(),
                Argument::key("keys")
                    .after("KEYS")
                    .flagged(&["optional", "multiple"]),
            ],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "restore",
        arity: -4,
        handler: Handler::Data(restore),
        flags: Flags::WRITE.union(Flags::DENYOOM),
        categories: Categories::KEYSPACE.union(Categories::DANGEROUS),
        keys: Keys::FIRST,
        key_specs: &[KeySpec::first(KeyFlags::OW.union(KeyFlags::UPDATE))],
        docs: Docs {
            summary: "Creates a key from a value that DUMP has serialized.",
            since: "2.6.0",
            group: "generic",
            complexity: "O(1) to create the new key and additional O(N*M) to reconstruct the serialized value, where N is the number of Redis objects composing the value and M their average size. For small string values the time complexity is thus O(1)+O(1*M) where M is small, so simply O(1). However for sorted set values the complexity is O(N*M*log(N)) because inserting values into sorted sets is O(log(N)).",
            history: &[
                ("3.0.0", "New option `REPLACE`."),
                ("5.0.0", "New option `ABSTTL`."),
                ("5.0.0", "New options `IDLETIME` and `FREQ`."),
            ],
            arguments: &[
                Argument::key("key"),
                Argument::new("ttl", "integer"),
                Argument::new("serialized-value", "string"),
                Argument::word("replace", "REPLACE")
                    .since("3.0.0")
                    .optional(),
                Argument::word("absttl", "ABSTTL").since("5.0.0").optional(),
                Argument::new("seconds", "integer")
                    .after("IDLETIME")
                    .since("5.0.0")
                    .optional(),
                Argument::new("frequency", "integer")
                    .after("FREQ")
                    .since("5.0.0")
                    .optional(),
            ],
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    },
];
