//! Command table of the hash commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Plain, Portable,
    block, command, double, integer, pattern, string, word,
};

use super::{many, number, random, scan, single};

const FIELD: Argument = string("field");
const FIELDS: Argument = FIELD.multiple();
const VALUE: Argument = string("value");
const PAIRS: Argument = block("field_value", &[FIELD, VALUE]).multiple();

const WHOLE: &str = "O(N) for a hash of N fields";

/// Common properties of the hash commands.
const HASH: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::HASH])
    .group("hash")
    .since("2.0.0");

/// The hash commands, except those on the expiry of fields.
pub static COMMANDS: &[CommandSpec] = &[
    command("hdel", -3, HASH)
        .handler(Handler::Data(many::hdel))
        .summary("Removes fields; deletes the key with the last field.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .plain(Plain::Always)
        .portable(Portable::Always)
        .complexity("O(1) for each field")
        .history(&[("2.4.0", "Takes more than one field.")])
        .arguments(&[KEY, FIELDS]),
    command("hexists", 3, HASH)
        .handler(Handler::Data(single::hexists))
        .summary("Returns whether a field exists.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .arguments(&[KEY, FIELD]),
    command("hget", 3, HASH)
        .handler(Handler::Data(single::hget))
        .summary("Returns the value of a field.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .arguments(&[KEY, FIELD]),
    command("hgetall", 2, HASH)
        .handler(Handler::Data(many::hgetall))
        .summary("Returns all fields with their values.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .tips(&["nondeterministic_output_order"])
        .complexity(WHOLE)
        .arguments(&[KEY]),
    command("hincrby", 4, HASH)
        .handler(Handler::Data(number::hincrby))
        .summary("Adds a number to the integer in a field; a missing field counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .arguments(&[KEY, FIELD, integer("increment")]),
    command("hincrbyfloat", 4, HASH)
        .handler(Handler::Data(number::hincrbyfloat))
        .summary(
            "Adds a floating-point number to the number in a field; a missing field counts as 0.",
        )
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .since("2.6.0")
        .arguments(&[KEY, FIELD, double("increment")]),
    command("hkeys", 2, HASH)
        .handler(Handler::Data(many::hkeys))
        .summary("Returns the names of all fields.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output_order"])
        .complexity(WHOLE)
        .arguments(&[KEY]),
    command("hlen", 2, HASH)
        .handler(Handler::Data(single::hlen))
        .summary("Returns the number of fields.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("hmget", -3, HASH)
        .handler(Handler::Data(many::hmget))
        .summary("Returns the values of several fields.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .complexity("O(1) for each field")
        .arguments(&[KEY, FIELDS]),
    command("hmset", -4, HASH)
        .handler(Handler::Data(many::hmset))
        .summary("Sets several fields to their values.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .plain(Plain::Always)
        .portable(Portable::Always)
        .complexity("O(1) for each field")
        .deprecated("4.0.0", "`HSET` with multiple field-value pairs")
        .arguments(&[KEY, PAIRS]),
    command("hrandfield", -2, HASH)
        .handler(Handler::Data(random::hrandfield))
        .summary("Returns random fields, on request with their values.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .since("6.2.0")
        .complexity("O(N) for N results")
        .arguments(&[
            KEY,
            block(
                "options",
                &[
                    integer("count"),
                    word("withvalues", "WITHVALUES").optional(),
                ],
            )
            .optional(),
        ]),
    command("hscan", -3, HASH)
        .handler(Handler::Data(scan::hscan))
        .summary("Returns the fields of a hash with their values, a few with each call.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .since("2.8.0")
        .complexity("O(COUNT) for each call")
        .arguments(&[
            KEY,
            integer("cursor"),
            pattern("pattern").after("MATCH").optional(),
            integer("count").after("COUNT").optional(),
            word("novalues", "NOVALUES").since("7.4.0").optional(),
        ]),
    command("hset", -4, HASH)
        .handler(Handler::Data(many::hset))
        .summary("Sets fields to values and returns how many of them are new.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .plain(Plain::Always)
        .portable(Portable::Always)
        .complexity("O(1) for each field")
        .history(&[("4.0.0", "Takes more than one field with its value.")])
        .arguments(&[KEY, PAIRS]),
    command("hsetnx", 4, HASH)
        .handler(Handler::Data(single::hsetnx))
        .summary("Sets a field, unless it exists.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .portable(Portable::Always)
        .arguments(&[KEY, FIELD, VALUE]),
    command("hstrlen", 3, HASH)
        .handler(Handler::Data(single::hstrlen))
        .summary("Returns the length of a field's value in bytes.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .since("3.2.0")
        .arguments(&[KEY, FIELD]),
    command("hvals", 2, HASH)
        .handler(Handler::Data(many::hvals))
        .summary("Returns the values of all fields.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output_order"])
        .complexity(WHOLE)
        .arguments(&[KEY]),
];
