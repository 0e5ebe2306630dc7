//! Command table of operations on several sorted sets.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEYS, KeyFlags, KeySpec, Keys, command, integer, key,
    one_of, word,
};

use super::SORTED_SET;
use crate::sorted_sets::algebra;

const AGGREGATE: Argument = one_of(
    "aggregate",
    &[
        word("sum", "SUM"),
        word("min", "MIN"),
        word("max", "MAX"),
        word("count", "COUNT").since("8.8.0"),
    ],
)
.after("AGGREGATE")
.optional();

const STORED_KEYS: Argument = KEYS.of_key_spec(1);

const WEIGHTS: Argument = integer("weight").after("WEIGHTS").zero_or_more();

const WITH_SCORES: Argument = word("withscores", "WITHSCORES").optional();

const NUMBER_OF_KEYS: Argument = integer("numkeys");

const OF_DIFFERENCE: &str = "O(N + M log M) for N members in all sets, and M results";
const OF_INTERSECTION: &str =
    "O(K*N + M log M) for K sets, N members in the smallest, and M results";

/// Operations on several sorted sets.
pub static ALGEBRA_COMMANDS: &[CommandSpec] = &[
    command("zdiff", -3, SORTED_SET)
        .handler(Handler::Data(algebra::zdiff))
        .summary("Returns the members of the first sorted set that are in none of the others.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES, Flags::DIFFERENCE])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
        .positions(Keys::Found(algebra::keys_to_read))
        .since("6.2.0")
        .complexity(OF_DIFFERENCE)
        .arguments(&[NUMBER_OF_KEYS, KEYS, WITH_SCORES]),
    command("zdiffstore", -4, SORTED_SET)
        .handler(Handler::Data(algebra::zdiffstore))
        .summary("Stores the members of the first sorted set that are in none of the others.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES, Flags::DIFFERENCE])
        .key_specs(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::counted(KeyFlags::READS, 2),
        ])
        .positions(Keys::Found(algebra::keys_to_store))
        .since("6.2.0")
        .complexity(OF_DIFFERENCE)
        .arguments(&[key("destination"), NUMBER_OF_KEYS, STORED_KEYS]),
    command("zinter", -3, SORTED_SET)
        .handler(Handler::Data(algebra::zinter))
        .summary("Returns the members that all sorted sets have in common.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES, Flags::INTERSECTION])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
        .positions(Keys::Found(algebra::keys_to_read))
        .since("6.2.0")
        .complexity(OF_INTERSECTION)
        .arguments(&[NUMBER_OF_KEYS, KEYS, WEIGHTS, AGGREGATE, WITH_SCORES]),
    command("zintercard", -3, SORTED_SET)
        .handler(Handler::Data(algebra::zintercard))
        .summary("Counts the members that all sorted sets have in common.")
        .flags(&[Flags::READONLY, Flags::INTERSECTION])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
        .positions(Keys::Found(algebra::keys_to_read))
        .since("7.0.0")
        .complexity("O(K*N) for K sets, of which the smallest has N members")
        .arguments(&[
            NUMBER_OF_KEYS,
            KEYS,
            integer("limit").after("LIMIT").optional(),
        ]),
    command("zinterstore", -4, SORTED_SET)
        .handler(Handler::Data(algebra::zinterstore))
        .summary("Stores the members that all sorted sets have in common.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES, Flags::INTERSECTION])
        .key_specs(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::counted(KeyFlags::READS, 2),
        ])
        .positions(Keys::Found(algebra::keys_to_store))
        .since("2.0.0")
        .complexity(OF_INTERSECTION)
        .arguments(&[
            key("destination"),
            NUMBER_OF_KEYS,
            STORED_KEYS,
            WEIGHTS,
            AGGREGATE,
        ]),
    command("zunion", -3, SORTED_SET)
        .handler(Handler::Data(algebra::zunion))
        .summary("Returns the members of all sorted sets together.")
        .flags(&[Flags::READONLY, Flags::WHOLE_VALUES])
        .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
        .positions(Keys::Found(algebra::keys_to_read))
        .since("6.2.0")
        .complexity("O(N + M log M) for N members in all sets, and M results")
        .arguments(&[NUMBER_OF_KEYS, KEYS, WEIGHTS, AGGREGATE, WITH_SCORES]),
    command("zunionstore", -4, SORTED_SET)
        .handler(Handler::Data(algebra::zunionstore))
        .summary("Stores the members of all sorted sets together.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES])
        .key_specs(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::counted(KeyFlags::READS, 2),
        ])
        .positions(Keys::Found(algebra::keys_to_store))
        .since("2.0.0")
        .complexity("O(N + M log M) for N members in all sets, and M results")
        .arguments(&[
            key("destination"),
            NUMBER_OF_KEYS,
            STORED_KEYS,
            WEIGHTS,
            AGGREGATE,
        ]),
];
