//! Command table of the string commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Parts, Plain,
    Portable, block, command, double, integer, key, one_of, string, unix_time, word,
};

use super::conditional_table::{IFDEQ, IFDNE, IFEQ, IFNE};
use super::{lcs, many, number, range, set};

pub(super) const VALUE: Argument = string("value");
pub(super) const PAIRS: Argument = block("key_value", &[KEY, VALUE]).multiple();
const RANGE: &[Argument] = &[KEY, integer("start"), integer("end")];

/// Common properties of the string commands.
pub(super) const STRING: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::STRING])
    .group("string");

/// The string commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("append", 3, STRING)
        .handler(Handler::Data(range::append))
        .summary("Adds bytes to the end of a string, or creates it.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .portable(Portable::Always)
        .since("2.0.0")
        .complexity("O(1) amortized, for short additions")
        .arguments(&[KEY, VALUE]),
    command("decr", 2, STRING)
        .handler(Handler::Data(number::decr))
        .summary("Subtracts one from an integer; a missing key counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("decrby", 3, STRING)
        .handler(Handler::Data(number::decrby))
        .summary("Subtracts a number from an integer; a missing key counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .arguments(&[KEY, integer("decrement")]),
    command("get", 2, STRING)
        .handler(Handler::Data(set::get))
        .summary("Returns the string at a key.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(
            KeyFlags::READS.union(KeyFlags::LOADED_BY_HANDLER),
        )])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("getdel", 2, STRING)
        .handler(Handler::Data(set::getdel))
        .summary("Returns the string at a key and removes the key.")
        .flags(&[Flags::WRITE, Flags::FAST, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .since("6.2.0")
        .arguments(&[KEY]),
    command("getex", -2, STRING)
        .handler(Handler::Data(set::getex))
        .summary("Returns the string at a key; can set or remove its expiry.")
        .flags(&[Flags::WRITE, Flags::FAST, Flags::WHOLE_VALUES])
        .keys(&[
            KeySpec::first(KeyFlags::EXCHANGES).noted("Changes the expiry, hence RW and UPDATE")
        ])
        .since("6.2.0")
        .arguments(&[
            KEY,
            one_of(
                "expiration",
                &[
                    integer("seconds").after("EX"),
                    integer("milliseconds").after("PX"),
                    unix_time("unix-time-seconds").after("EXAT"),
                    unix_time("unix-time-milliseconds").after("PXAT"),
                    word("persist", "PERSIST"),
                ],
            )
            .optional(),
        ]),
    command("getrange", 4, STRING)
        .handler(Handler::Data(range::getrange))
        .summary("Returns the part of a string between two positions.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.4.0")
        .complexity("O(N), N being the number of bytes returned")
        .arguments(RANGE),
    command("getset", 3, STRING)
        .handler(Handler::Data(set::getset))
        .summary("Sets a key to a string and returns the one it held before.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .deprecated("6.2.0", "`SET` with its option `GET`")
        .arguments(&[KEY, VALUE]),
    command("incr", 2, STRING)
        .handler(Handler::Data(number::incr))
        .summary("Adds one to an integer; a missing key counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("incrby", 3, STRING)
        .handler(Handler::Data(number::incrby))
        .summary("Adds a number to an integer; a missing key counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .arguments(&[KEY, integer("increment")]),
    command("incrbyfloat", 3, STRING)
        .handler(Handler::Data(number::incrbyfloat))
        .summary("Adds to a number, which may have a fraction; a missing key counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .since("2.6.0")
        .arguments(&[KEY, double("increment")]),
    command("lcs", -3, STRING)
        .handler(Handler::Deferred(lcs::lcs))
        .summary("Finds the longest common subsequence of two strings.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::range(KeyFlags::READS, 1, 1, 1)])
        .since("7.0.0")
        .complexity("O(N*M), N and M being the lengths of the strings")
        .arguments(&[
            key("key1"),
            key("key2"),
            word("len", "LEN").optional(),
            word("idx", "IDX").optional(),
            integer("len").after("MINMATCHLEN").optional(),
            word("withmatchlen", "WITHMATCHLEN").optional(),
        ]),
    command("mget", -2, STRING)
        .handler(Handler::Data(many::mget))
        .summary("Returns the strings at several keys.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::rest(KeyFlags::READS, 1)])
        .parts(Parts::Values)
        .portable(Portable::Always)
        .tips(&["request_policy:multi_shard"])
        .complexity("O(N), N being the number of keys")
        .arguments(&[KEYS]),
    command("mset", -3, STRING)
        .handler(Handler::Data(many::mset))
        .summary("Sets several keys to strings at once.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::range(KeyFlags::REPLACES, 1, -1, 2)])
        .parts(Parts::Done)
        .plain(Plain::Always)
        .tips(&[
            "request_policy:multi_shard",
            "response_policy:all_succeeded",
        ])
        .since("1.0.1")
        .complexity("O(N), N being the number of keys")
        .arguments(&[PAIRS]),
    command("msetnx", -3, STRING)
        .handler(Handler::Data(many::msetnx))
        .summary("Sets several keys to strings at once, unless any of them exists.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::range(
            KeyFlags::OW.union(KeyFlags::INSERT),
            1,
            -1,
            2,
        )])
        .since("1.0.1")
        .complexity("O(N), N being the number of keys")
        .arguments(&[PAIRS]),
    command("psetex", 4, STRING)
        .handler(Handler::Data(set::psetex))
        .summary("Sets a key to a string that expires after some milliseconds.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::REPLACES)])
        .plain(Plain::Always)
        .since("2.6.0")
        .arguments(&[KEY, integer("milliseconds"), VALUE]),
    command("set", -3, STRING)
        .handler(Handler::Data(set::set))
        .summary("Sets a key to a string, on request with a condition and an expiry.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)
            .depending(set::key_flags)
            .noted("The option `GET` reads the old value, hence RW and ACCESS")])
        .plain(Plain::If(set::is_unconditional))
        .portable(Portable::WithoutOptions)
        .history(&[
            ("2.6.12", "New options `EX`, `PX`, `NX` and `XX`."),
            ("6.0.0", "New option `KEEPTTL`."),
            ("6.2.0", "New options `GET`, `EXAT` and `PXAT`."),
            ("7.0.0", "`GET` can be combined with `NX`."),
            ("8.4.0", "New options `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`."),
        ])
        .arguments(&[
            KEY,
            VALUE,
            one_of(
                "condition",
                &[
                    word("nx", "NX"),
                    word("xx", "XX"),
                    IFEQ.since("8.4.0"),
                    IFNE.since("8.4.0"),
                    IFDEQ.since("8.4.0"),
                    IFDNE.since("8.4.0"),
                ],
            )
            .since("2.6.12")
            .optional(),
            word("get", "GET").since("6.2.0").optional(),
            one_of(
                "expiration",
                &[
                    integer("seconds").after("EX").since("2.6.12"),
                    integer("milliseconds").after("PX").since("2.6.12"),
                    unix_time("unix-time-seconds").after("EXAT").since("6.2.0"),
                    unix_time("unix-time-milliseconds")
                        .after("PXAT")
                        .since("6.2.0"),
                    word("keepttl", "KEEPTTL").since("6.0.0"),
                ],
            )
            .optional(),
        ]),
    command("setex", 4, STRING)
        .handler(Handler::Data(set::setex))
        .summary("Sets a key to a string that expires after some seconds.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::REPLACES)])
        .plain(Plain::Always)
        .since("2.0.0")
        .arguments(&[KEY, integer("seconds"), VALUE]),
    command("setnx", 3, STRING)
        .handler(Handler::Data(set::setnx))
        .summary("Sets a key to a string, unless it exists.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::OW.union(KeyFlags::INSERT))])
        .arguments(&[KEY, VALUE]),
    command("setrange", 4, STRING)
        .handler(Handler::Data(range::setrange))
        .summary("Overwrites bytes of a string from an offset on; a gap is filled with zeros.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .since("2.2.0")
        .complexity("O(M), M being the length of the value; amortized, if the string grows")
        .arguments(&[KEY, integer("offset"), VALUE]),
    command("strlen", 2, STRING)
        .handler(Handler::Data(range::strlen))
        .summary("Returns the length of a string.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO.union(KeyFlags::METADATA))])
        .portable(Portable::Always)
        .since("2.2.0")
        .arguments(&[KEY]),
    command("substr", 4, STRING)
        .handler(Handler::Data(range::getrange))
        .summary("Returns the part of a string between two positions.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(N), N being the number of bytes returned")
        .deprecated("2.0.0", "`GETRANGE`")
        .arguments(RANGE),
];
