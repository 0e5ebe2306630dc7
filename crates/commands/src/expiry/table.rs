//! Command table of the expiry of keys.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, command, integer,
    one_of, unix_time, word,
};

use super::{expire, expireat, expiretime, persist, pexpire, pexpireat, pexpiretime, pttl, ttl};

const CONDITION: Argument = one_of(
    "condition",
    &[
        word("nx", "NX"),
        word("xx", "XX"),
        word("gt", "GT"),
        word("lt", "LT"),
    ],
)
.since("7.0.0")
.optional();

const NO_KEY_HISTORY: &[(&str, &str)] = &[("2.8.0", "Returns -2 if the key is missing.")];

/// Common properties of the expiry commands.
const EXPIRY: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::FAST])
    .categories(&[Categories::KEYSPACE])
    .group("generic");

/// A command that sets an expiry.
const SETTER: CommandSpec = EXPIRY
    .flags(&[Flags::WRITE])
    .keys(&[KeySpec::first(KeyFlags::UPDATES.union(KeyFlags::METADATA))])
    .history(&[("7.0.0", "The conditions `NX`, `XX`, `GT` and `LT`.")]);

/// A command that returns an expiry.
const GETTER: CommandSpec = EXPIRY
    .flags(&[Flags::READONLY])
    .keys(&[KeySpec::first(KeyFlags::READS.union(KeyFlags::METADATA))])
    .arguments(&[KEY]);

/// Commands on the expiry of keys.
pub static COMMANDS: &[CommandSpec] = &[
    command("expire", -3, SETTER)
        .handler(Handler::Data(expire))
        .summary("Lets a key expire after a number of seconds.")
        .arguments(&[KEY, integer("seconds"), CONDITION]),
    command("pexpire", -3, SETTER)
        .handler(Handler::Data(pexpire))
        .summary("Lets a key expire after a number of milliseconds.")
        .since("2.6.0")
        .arguments(&[KEY, integer("milliseconds"), CONDITION]),
    command("expireat", -3, SETTER)
        .handler(Handler::Data(expireat))
        .summary("Lets a key expire at a Unix time in seconds.")
        .since("1.2.0")
        .arguments(&[KEY, unix_time("unix-time-seconds"), CONDITION]),
    command("pexpireat", -3, SETTER)
        .handler(Handler::Data(pexpireat))
        .summary("Lets a key expire at a Unix time in milliseconds.")
        .since("2.6.0")
        .arguments(&[KEY, unix_time("unix-time-milliseconds"), CONDITION]),
    command("ttl", 2, GETTER)
        .handler(Handler::Data(ttl))
        .summary("Returns the remaining seconds until a key expires.")
        .tips(&["nondeterministic_output"])
        .history(NO_KEY_HISTORY),
    command("pttl", 2, GETTER)
        .handler(Handler::Data(pttl))
        .summary("Returns the remaining milliseconds until a key expires.")
        .tips(&["nondeterministic_output"])
        .since("2.6.0")
        .history(NO_KEY_HISTORY),
    command("expiretime", 2, GETTER)
        .handler(Handler::Data(expiretime))
        .summary("Returns the Unix time in seconds at which a key expires.")
        .since("7.0.0"),
    command("pexpiretime", 2, GETTER)
        .handler(Handler::Data(pexpiretime))
        .summary("Returns the Unix time in milliseconds at which a key expires.")
        .since("7.0.0"),
    command("persist", 2, EXPIRY)
        .handler(Handler::Data(persist))
        .summary("Removes the expiry of a key.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::UPDATES.union(KeyFlags::METADATA))])
        .since("2.2.0")
        .arguments(&[KEY]),
];
