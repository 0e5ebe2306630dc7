//! Command table of the string commands with comparisons, bounds or a shared expiry.

use super::table::{
    CHANGES, DOCS, GROW, GROW_FAST, KEY, PAIRS, READ_FAST, READS, REPLACES, STRING, VALUE,
    WRITE_FAST,
};
use super::{bounded, compare, many};
use crate::executor::spec::{
    Argument, CommandSpec, Docs, Find, Flags, Handler, KeyFlags, KeySpec, Keys,
};

pub(super) const IFEQ: Argument = Argument::new("ifeq-value", "string").after("IFEQ");
pub(super) const IFNE: Argument = Argument::new("ifne-value", "string").after("IFNE");
pub(super) const IFDEQ: Argument = Argument::new("ifdeq-digest", "string").after("IFDEQ");
pub(super) const IFDNE: Argument = Argument::new("ifdne-digest", "string").after("IFDNE");

const EX: Argument = Argument::new("seconds", "integer").after("EX");
const PX: Argument = Argument::new("milliseconds", "integer").after("PX");
const EXAT: Argument = Argument::new("unix-time-seconds", "unix-time").after("EXAT");
const PXAT: Argument = Argument::new("unix-time-milliseconds", "unix-time").after("PXAT");
pub(super) const EXPIRATION: Argument = Argument::one_of(
    "expiration",
    &[EX, PX, EXAT, PXAT, Argument::word("keepttl", "KEEPTTL")],
)
.optional();

/// The string commands with comparisons, bounds or a shared expiry.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "delex",
        arity: -2,
        handler: Handler::Data(compare::delex),
        flags: WRITE_FAST,
        key_specs: &[
            KeySpec::first(KeyFlags::RW.union(KeyFlags::DELETE)).depending(compare::key_flags)
        ],
        docs: Docs {
            summary: "Removes a key, on request only if its string or digest compares as given.",
            since: "8.4.0",
            complexity: "O(1), or O(N) for the digest of a string of N bytes",
            arguments: &[
                KEY,
                Argument::one_of("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional(),
            ],
            ..DOCS
        },
        ..STRING
    },
    CommandSpec {
        name: "delifeq",
        arity: 3,
        handler: Handler::Data(compare::delifeq),
        flags: WRITE_FAST,
        key_specs: &[KeySpec::first(KeyFlags::RM.union(KeyFlags::DELETE))],
        docs: Docs {
            summary: "Removes a key if it holds this string.",
            since: "9.0.0",
            arguments: &[KEY, VALUE],
            ..DOCS
        },
        ..STRING
    },
    CommandSpec {
        name: "digest",
        arity: 2,
        handler: Handler::Data(compare::digest),
        flags: READ_FAST,
        key_specs: &[KeySpec::first(READS)],
        docs: Docs {
            summary: "Returns the XXH3 hash of a string, in 16 hexadecimal digits.",
            since: "8.4.0",
            complexity: "O(N), N being the length of the string",
            arguments: &[KEY],
            ..DOCS
        },
        ..STRING
    },
    CommandSpec {
        name: "increx",
        arity: -2,
        handler: Handler::Data(bounded::increx),
        flags: GROW_FAST,
        key_specs: &[KeySpec::first(CHANGES)],
        docs: Docs {
            summary: "Adds to a number within bounds, and can set its expiry; a missing key counts as 0.",
            since: "8.8.0",
            arguments: &[
                KEY,
                Argument::one_of(
                    "increment",
                    &[
                        Argument::new("float", "double").after("BYFLOAT"),
                        Argument::new("integer", "integer").after("BYINT"),
                    ],
                )
                .optional(),
                Argument::word("saturate", "SATURATE").optional(),
                Argument::new("lowerbound", "string")
                    .after("LBOUND")
                    .optional(),
                Argument::new("upperbound", "string")
                    .after("UBOUND")
                    .optional(),
                Argument::one_of(
                    "expiration",
                    &[EX, PX, EXAT, PXAT, Argument::word("persist", "PERSIST")],
                )
                .optional(),
                Argument::word("enx", "ENX").optional(),
            ],
            ..DOCS
        },
        ..STRING
    },
    CommandSpec {
        name: "msetex",
        arity: -4,
        handler: Handler::Data(many::msetex),
        flags: GROW.union(Flags::MOVABLEKEYS),
        keys: Keys::Found(many::counted_pairs),
        key_specs: &[KeySpec {
            find: Find::Count {
                index: 0,
                first: 1,
                step: 2,
            },
            ..KeySpec::counted(REPLACES, 1)
        }],
        tips: &[
            "request_policy:multi_shard",
            "response_policy:all_succeeded",
        ],
        docs: Docs {
            summary: "Sets several keys to strings at once, on request with a condition and an expiry.",
            since: "8.4.0",
            complexity: "O(N), N being the number of keys",
            arguments: &[
                Argument::new("numkeys", "integer"),
                PAIRS,
                Argument::one_of(
                    "condition",
                    &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
                )
                .optional(),
                EXPIRATION,
            ],
            ..DOCS
        },
        ..STRING
    },
];
