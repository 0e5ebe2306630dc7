//! Command table of the expiry of hash fields.

use super::expiry::{
    hexpire, hexpireat, hexpiretime, hpersist, hpexpire, hpexpireat, hpexpiretime, hpttl, httl,
};
use super::timed::{hgetdel, hgetex, hsetex};
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys,
};
use crate::executor::{Call, CommandResult};

type DataHandler = fn(&mut Call<'_, '_>) -> CommandResult;

const UPDATED: &[KeySpec] = &[KeySpec::first(KeyFlags::RW.union(KeyFlags::UPDATE))];
const ACCESSED: &[KeySpec] = &[KeySpec::first(KeyFlags::RO.union(KeyFlags::ACCESS))];

const KEY: Argument = Argument::key("key");
const FIELDS: Argument = Argument::block(
    "fields",
    &[
        Argument::new("numfields", "integer"),
        Argument::new("field", "string").flagged(&["multiple"]),
    ],
)
.after("FIELDS");
const CONDITION: Argument = Argument::one_of(
    "condition",
    &[
        Argument::word("nx", "NX"),
        Argument::word("xx", "XX"),
        Argument::word("gt", "GT"),
        Argument::word("lt", "LT"),
    ],
)
.optional();

const NAMED: &str = "O(N) where N is the number of named fields.";

/// Returns the entry of a command that sets the expiry of fields.
const fn setter(
    name: &'static str,
    handler: DataHandler,
    summary: &'static str,
    arguments: &'static [Argument],
) -> CommandSpec {
    CommandSpec {
        arity: -6,
        flags: Flags::WRITE.union(Flags::FAST),
        key_specs: UPDATED,
        ..teller(name, handler, summary, arguments)
    }
}

/// Returns the entry of a command that returns the expiry of fields.
const fn teller(
    name: &'static str,
    handler: DataHandler,
    summary: &'static str,
    arguments: &'static [Argument],
) -> CommandSpec {
    CommandSpec {
        name,
        arity: -5,
        handler: Handler::Data(handler),
        flags: Flags::READONLY.union(Flags::FAST),
        categories: Categories::HASH,
        keys: Keys::FIRST,
        key_specs: ACCESSED,
        docs: Docs {
            summary,
            since: "7.4.0",
            group: "hash",
            complexity: NAMED,
            arguments,
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

const SECONDS: Argument = Argument::new("seconds", "integer");
const MILLISECONDS: Argument = Argument::new("milliseconds", "integer");
const UNIX_SECONDS: Argument = Argument::new("unix-time-seconds", "unix-time");
const UNIX_MILLISECONDS: Argument = Argument::new("unix-time-milliseconds", "unix-time");

const EX: Argument = SECONDS.after("EX");
const PX: Argument = MILLISECONDS.after("PX");
const EXAT: Argument = UNIX_SECONDS.after("EXAT");
const PXAT: Argument = UNIX_MILLISECONDS.after("PXAT");
/// The options for the expiry of a field that is set.
pub const EXPIRATION: Argument = Argument::one_of(
    "expiration",
    &[EX, PX, EXAT, PXAT, Argument::word("keepttl", "KEEPTTL")],
)
.optional();
const PAIR: Argument = Argument::block(
    "data",
    &[
        Argument::new("field", "string"),
        Argument::new("value", "string"),
    ],
);

/// Returns the entry of a command that came with Redis 8.0.
const fn of_version_8(spec: CommandSpec) -> CommandSpec {
    CommandSpec {
        docs: Docs {
            since: "8.0.0",
            ..spec.docs
        },
        ..spec
    }
}

/// Commands on the expiry of hash fields.
pub static COMMANDS: &[CommandSpec] = &[
    setter(
        "hexpire",
        hexpire,
        "Lets fields expire after a number of seconds.",
        &[KEY, SECONDS, CONDITION, FIELDS],
    ),
    setter(
        "hexpireat",
        hexpireat,
        "Lets fields expire at a Unix time in seconds.",
        &[KEY, UNIX_SECONDS, CONDITION, FIELDS],
    ),
    CommandSpec {
        flags: Flags::WRITE.union(Flags::FAST),
        key_specs: &[KeySpec::first(
            KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE),
        )],
        ..of_version_8(teller(
            "hgetdel",
            hgetdel,
            "Returns the values of fields and removes the fields.",
            &[KEY, FIELDS],
        ))
    },
    CommandSpec {
        flags: Flags::WRITE.union(Flags::FAST),
        key_specs: &[
            KeySpec::first(KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))
                .noted("Changes the expiry, hence RW and UPDATE"),
        ],
        ..of_version_8(teller(
            "hgetex",
            hgetex,
            "Returns the values of fields; can set or remove their expiry.",
            &[
                KEY,
                Argument::one_of(
                    "expiration",
                    &[EX, PX, EXAT, PXAT, Argument::word("persist", "PERSIST")],
                )
                .optional(),
                FIELDS,
            ],
        ))
    },
    CommandSpec {
        flags: Flags::WRITE.union(Flags::FAST).union(Flags::DENYOOM),
        ..of_version_8(setter(
            "hsetex",
            hsetex,
            "Sets fields, on request with a condition and an expiry.",
            &[
                KEY,
                Argument::one_of(
                    "key-condition",
                    &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
                )
                .optional(),
                Argument::one_of(
                    "condition",
                    &[Argument::word("fnx", "FNX"), Argument::word("fxx", "FXX")],
                )
                .optional(),
                EXPIRATION,
                Argument::block(
                    "fields",
                    &[
                        Argument::new("numfields", "integer"),
                        PAIR.flagged(&["multiple"]),
                    ],
                )
                .after("FIELDS"),
            ],
        ))
    },
    teller(
        "hexpiretime",
        hexpiretime,
        "Returns when fields expire, as Unix times in seconds.",
        &[KEY, FIELDS],
    ),
    CommandSpec {
        flags: Flags::WRITE.union(Flags::FAST),
        key_specs: UPDATED,
        ..teller(
            "hpersist",
            hpersist,
            "Removes the expiry of fields.",
            &[KEY, FIELDS],
        )
    },
    setter(
        "hpexpire",
        hpexpire,
        "Lets fields expire after a number of milliseconds.",
        &[KEY, MILLISECONDS, CONDITION, FIELDS],
    ),
    setter(
        "hpexpireat",
        hpexpireat,
        "Lets fields expire at a Unix time in milliseconds.",
        &[KEY, UNIX_MILLISECONDS, CONDITION, FIELDS],
    ),
    teller(
        "hpexpiretime",
        hpexpiretime,
        "Returns when fields expire, as Unix times in milliseconds.",
        &[KEY, FIELDS],
    ),
    CommandSpec {
        tips: &["nondeterministic_output"],
        ..teller(
            "hpttl",
            hpttl,
            "Returns the remaining milliseconds until fields expire.",
            &[KEY, FIELDS],
        )
    },
    CommandSpec {
        tips: &["nondeterministic_output"],
        ..teller(
            "httl",
            httl,
            "Returns the remaining seconds until fields expire.",
            &[KEY, FIELDS],
        )
    },
];
