//! Command table of the set commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Keys,
    Portable, command, integer, key, pattern, string, word,
};

use super::{algebra, members, random};

const BY_SMALLEST: &str = "O(K*N) for K sets, of which the smallest has N members";
const BY_TOTAL: &str = "O(N) for N members in all sets";

/// Common properties of the set commands.
const SET: CommandSpec = CommandSpec::NEW.categories(&[Categories::SET]).group("set");

/// Common properties of the commands that count the result of an operation.
const CARDINALITY: CommandSpec = SET
    .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
    .positions(Keys::Found(algebra::keys_of_cardinality));
const LIMIT: Argument = integer("limit").after("LIMIT").optional();

/// The set commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("sadd", -3, SET)
        .handler(Handler::Data(members::sadd))
        .summary("Adds members; creates the set if it is missing.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .portable(Portable::Always)
        .complexity("O(1) for each element")
        .history(&[("2.4.0", "Takes more than one member.")])
        .arguments(&[KEY, string("member").multiple()]),
    command("scard", 2, SET)
        .handler(Handler::Data(members::scard))
        .summary("Returns the number of members.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("sdiff", -2, SET)
        .handler(Handler::Data(algebra::sdiff))
        .summary("Returns the members of the first set that are in none of the others.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES, Flags::DIFFERENCE])
        .keys(&[KeySpec::rest(KeyFlags::READS, 1)])
        .tips(&["nondeterministic_output_order"])
        .complexity(BY_TOTAL)
        .arguments(&[KEYS]),
    command("sdiffcard", -3, CARDINALITY)
        .handler(Handler::Data(algebra::sdiffcard))
        .summary("Counts the members of the first set that are in none of the others.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES, Flags::DIFFERENCE])
        .since("8.10.0")
        .complexity(BY_TOTAL)
        .arguments(&[integer("numkeys"), KEYS, LIMIT]),
    command("sdiffstore", -3, SET)
        .handler(Handler::Data(algebra::sdiffstore))
        .summary("Stores the members of the first set that are in none of the others.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES, Flags::DIFFERENCE])
        .keys(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::rest(KeyFlags::READS, 2),
        ])
        .complexity(BY_TOTAL)
        .arguments(&[key("destination"), KEYS.of_key_spec(1)]),
    command("sinter", -2, SET)
        .handler(Handler::Data(algebra::sinter))
        .summary("Returns the members that all sets have in common.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES, Flags::INTERSECTION])
        .keys(&[KeySpec::rest(KeyFlags::READS, 1)])
        .tips(&["nondeterministic_output_order"])
        .complexity(BY_SMALLEST)
        .arguments(&[KEYS]),
    command("sintercard", -3, CARDINALITY)
        .handler(Handler::Data(algebra::sintercard))
        .summary("Counts the members that all sets have in common.")
        .flags(&[Flags::READONLY, Flags::INTERSECTION])
        .since("7.0.0")
        .complexity(BY_SMALLEST)
        .arguments(&[integer("numkeys"), KEYS, LIMIT]),
    command("sinterstore", -3, SET)
        .handler(Handler::Data(algebra::sinterstore))
        .summary("Stores the members that all sets have in common.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES, Flags::INTERSECTION])
        .keys(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::rest(KeyFlags::READS, 2),
        ])
        .complexity(BY_SMALLEST)
        .arguments(&[key("destination"), KEYS.of_key_spec(1)]),
    command("sismember", -3, SET)
        .handler(Handler::Data(members::sismember))
        .summary("Returns whether a set has a member.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .arguments(&[
            KEY,
            string("member"),
            word("xx", "XX").since("9.2.0").optional(),
        ]),
    command("smembers", 2, SET)
        .handler(Handler::Data(members::smembers))
        .summary("Returns all members.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output_order"])
        .complexity("O(N) for N members")
        .arguments(&[KEY]),
    command("smismember", -3, SET)
        .handler(Handler::Data(members::smismember))
        .summary("Returns for each of several members whether a set has it.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("6.2.0")
        .complexity("O(1) for each member")
        .arguments(&[KEY, string("member").multiple()]),
    command("smove", 4, SET)
        .handler(Handler::Data(members::smove))
        .summary("Moves a member from one set to another.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .arguments(&[
            key("source"),
            key("destination").of_key_spec(1),
            string("member"),
        ]),
    command("spop", -2, SET)
        .handler(Handler::Data(random::spop))
        .summary("Removes and returns random members; deletes the key with the last member.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .tips(&["nondeterministic_output"])
        .complexity("O(N) for N results")
        .history(&[("3.2.0", "Takes a count.")])
        .arguments(&[KEY, integer("count").since("3.2.0").optional()]),
    command("srandmember", -2, SET)
        .handler(Handler::Data(random::srandmember))
        .summary("Returns random members.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .complexity("O(N) for N results")
        .history(&[("2.6.0", "Takes a count, which may be negative.")])
        .arguments(&[KEY, integer("count").since("2.6.0").optional()]),
    command("srem", -3, SET)
        .handler(Handler::Data(members::srem))
        .summary("Removes members; deletes the key with the last member.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .portable(Portable::Always)
        .complexity("O(1) for each member")
        .history(&[("2.4.0", "Takes more than one member.")])
        .arguments(&[KEY, string("member").multiple()]),
    command("sscan", -3, SET)
        .handler(Handler::Data(members::sscan))
        .summary("Returns the members, a few with each call.")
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
        ]),
    command("sunion", -2, SET)
        .handler(Handler::Data(algebra::sunion))
        .summary("Returns the members of all sets together.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .keys(&[KeySpec::rest(KeyFlags::READS, 1)])
        .tips(&["nondeterministic_output_order"])
        .complexity(BY_TOTAL)
        .arguments(&[KEYS]),
    command("sunioncard", -3, CARDINALITY)
        .handler(Handler::Data(algebra::sunioncard))
        .summary("Counts the members of all sets together; the count is exact even with APPROX.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .since("8.10.0")
        .complexity(BY_TOTAL)
        .arguments(&[
            integer("numkeys"),
            KEYS,
            word("approx", "APPROX").optional(),
            LIMIT,
        ]),
    command("sunionstore", -3, SET)
        .handler(Handler::Data(algebra::sunionstore))
        .summary("Stores the members of all sets together.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES])
        .keys(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::rest(KeyFlags::READS, 2),
        ])
        .complexity(BY_TOTAL)
        .arguments(&[key("destination"), KEYS.of_key_spec(1)]),
];
