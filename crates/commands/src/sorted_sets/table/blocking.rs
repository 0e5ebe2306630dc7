//! Command table of the sorted set commands that can wait.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEYS, KeyFlags, KeySpec, Keys, command, double, integer,
    one_of, word,
};

use super::{DESTINATION, MOVE, SORTED_SET, SOURCE};
use crate::sorted_sets::blocking;

const TIMEOUT: Argument = double("timeout");

/// Common properties of `BZPOPMIN` and `BZPOPMAX`.
const POP_ONE: CommandSpec = SORTED_SET
    .flags(&[Flags::WRITE, Flags::BLOCKING, Flags::FAST])
    .keys(&[KeySpec::range(KeyFlags::TAKES, 1, -2, 1)])
    .since("5.0.0")
    .complexity("O(log N) for a sorted set of N members")
    .history(&[("6.0.0", "The timeout may have a fraction.")])
    .arguments(&[KEYS, TIMEOUT]);

/// Sorted set commands that can wait.
pub static BLOCKING_COMMANDS: &[CommandSpec] = &[
    command("bzmove", -5, MOVE)
        .handler(Handler::Data(blocking::bzmove))
        .summary("Moves the members with the lowest or highest scores like ZMOVE; waits if there are none.")
        .flags(&[Flags::GROWS, Flags::BLOCKING])
        .arguments(&[
            SOURCE,
            DESTINATION,
            one_of("where", &[word("min", "MIN"), word("max", "MAX")]),
            TIMEOUT,
            integer("count").after("COUNT").optional(),
        ]),
    command("bzmpop", -5, SORTED_SET)
        .handler(Handler::Data(blocking::bzmpop))
        .summary(
            "Removes and returns the members with the lowest or highest scores of the first sorted \
             set that exists; waits if there is none.",
        )
        .flags(&[Flags::WRITE, Flags::BLOCKING])
        .key_specs(&[KeySpec::counted(KeyFlags::TAKES, 2)])
        .positions(Keys::Found(blocking::keys_of_bzmpop))
        .since("7.0.0")
        .complexity("O(K + M log N) for K keys, and M of N members")
        .arguments(&[
            TIMEOUT,
            integer("numkeys"),
            KEYS,
            one_of("where", &[word("min", "MIN"), word("max", "MAX")]),
            integer("count").after("COUNT").optional(),
        ]),
    command("bzpopmax", -3, POP_ONE)
        .handler(Handler::Data(blocking::bzpopmax))
        .summary(
            "Removes and returns the member with the highest score of the first sorted set that \
             exists; waits if there is none.",
        ),
    command("bzpopmin", -3, POP_ONE)
        .handler(Handler::Data(blocking::bzpopmin))
        .summary(
            "Removes and returns the member with the lowest score of the first sorted set that \
             exists; waits if there is none.",
        ),
];
