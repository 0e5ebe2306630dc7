//! Command table of the string commands with comparisons, bounds or a shared expiry.

use coterie_executor::spec::{
    Argument, CommandSpec, Find, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, command, double,
    integer, one_of, string, unix_time, word,
};

use super::table::{PAIRS, STRING, VALUE};
use super::{bounded, compare, many};

pub(super) const IFEQ: Argument = string("ifeq-value").after("IFEQ");
pub(super) const IFNE: Argument = string("ifne-value").after("IFNE");
pub(super) const IFDEQ: Argument = string("ifdeq-digest").after("IFDEQ");
pub(super) const IFDNE: Argument = string("ifdne-digest").after("IFDNE");

const EX: Argument = integer("seconds").after("EX");
const PX: Argument = integer("milliseconds").after("PX");
const EXAT: Argument = unix_time("unix-time-seconds").after("EXAT");
const PXAT: Argument = unix_time("unix-time-milliseconds").after("PXAT");
pub(super) const EXPIRATION: Argument = one_of(
    "expiration",
    &[EX, PX, EXAT, PXAT, word("keepttl", "KEEPTTL")],
)
.optional();

/// The string commands with comparisons, bounds or a shared expiry.
pub static COMMANDS: &[CommandSpec] = &[
    command("delex", -2, STRING)
        .handler(Handler::Data(compare::delex))
        .summary("Removes a key, on request only if its string or digest compares as given.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES).depending(compare::key_flags)])
        .since("8.4.0")
        .complexity("O(1), or O(N) for the digest of a string of N bytes")
        .arguments(&[
            KEY,
            one_of("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional(),
        ]),
    command("delifeq", 3, STRING)
        .handler(Handler::Data(compare::delifeq))
        .summary("Removes a key if it holds this string.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RM.union(KeyFlags::DELETE))])
        .since("9.0.0")
        .arguments(&[KEY, VALUE]),
    command("digest", 2, STRING)
        .handler(Handler::Data(compare::digest))
        .summary("Returns the XXH3 hash of a string, in 16 hexadecimal digits.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("8.4.0")
        .complexity("O(N), N being the length of the string")
        .arguments(&[KEY]),
    command("increx", -2, STRING)
        .handler(Handler::Data(bounded::increx))
        .summary(
            "Adds to a number within bounds, and can set its expiry; a missing key counts as 0.",
        )
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .since("8.8.0")
        .arguments(&[
            KEY,
            one_of(
                "increment",
                &[
                    double("float").after("BYFLOAT"),
                    integer("integer").after("BYINT"),
                ],
            )
            .optional(),
            word("saturate", "SATURATE").optional(),
            string("lowerbound").after("LBOUND").optional(),
            string("upperbound").after("UBOUND").optional(),
            one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, word("persist", "PERSIST")],
            )
            .optional(),
            word("enx", "ENX").optional(),
            one_of("condition", &[word("nx", "NX"), word("xx", "XX")])
                .since("9.2.0")
                .optional(),
        ]),
    command("msetex", -4, STRING)
        .handler(Handler::Data(many::msetex))
        .summary("Sets several keys to strings at once, on request with a condition and an expiry.")
        .flags(&[Flags::GROWS])
        .key_specs(&[KeySpec {
            find: Find::Count {
                index: 0,
                first: 1,
                step: 2,
            },
            ..KeySpec::counted(KeyFlags::REPLACES, 1)
        }])
        .positions(Keys::Found(many::counted_pairs))
        .tips(&[
            "request_policy:multi_shard",
            "response_policy:all_succeeded",
        ])
        .since("8.4.0")
        .complexity("O(N), N being the number of keys")
        .arguments(&[
            integer("numkeys"),
            PAIRS,
            one_of("condition", &[word("nx", "NX"), word("xx", "XX")]).optional(),
            EXPIRATION,
        ]),
];
