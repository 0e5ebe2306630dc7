//! Command table of the list commands that can wait.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEYS, KeyFlags, KeySpec, Keys, command, double, integer,
    key, one_of,
};

use super::table::{AMOUNT, DESTINATION, LIST, SIDES};
use super::{blocking, ends};

const TIMEOUT: Argument = double("timeout");

/// List commands that can wait.
pub static COMMANDS: &[CommandSpec] = &[
    command("blmove", 6, LIST)
        .handler(Handler::Data(blocking::blmove))
        .summary("Moves an element like LMOVE; waits if there is none.")
        .flags(&[Flags::GROWS, Flags::BLOCKING])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .since("6.2.0")
        .arguments(&[
            key("source"),
            DESTINATION,
            one_of("wherefrom", SIDES),
            one_of("whereto", SIDES),
            TIMEOUT,
        ]),
    command("blmovem", -6, LIST)
        .handler(Handler::Data(blocking::blmovem))
        .summary("Moves elements like LMOVEM; waits until there are enough.")
        .flags(&[Flags::GROWS, Flags::BLOCKING])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .since("8.10.0")
        .complexity("O(N) for N moved elements")
        .arguments(&[
            key("source"),
            DESTINATION,
            one_of("wherefrom", SIDES),
            one_of("whereto", SIDES),
            TIMEOUT,
            AMOUNT,
        ]),
    command("blmpop", -5, LIST)
        .handler(Handler::Data(blocking::blmpop))
        .summary(
            "Removes and returns elements of the first list that exists; waits if there is none.",
        )
        .flags(&[Flags::WRITE, Flags::BLOCKING])
        .key_specs(&[KeySpec::counted(KeyFlags::TAKES, 2)])
        .positions(Keys::Found(ends::keys_of_blmpop))
        .since("7.0.0")
        .complexity("O(K + M) for K keys and M results")
        .arguments(&[
            TIMEOUT,
            integer("numkeys"),
            KEYS,
            one_of("where", SIDES),
            integer("count").after("COUNT").optional(),
        ]),
    command("blpop", -3, LIST)
        .handler(Handler::Data(blocking::blpop))
        .summary(
            "Removes and returns the first element of the first list that exists; waits if there \
             is none.",
        )
        .flags(&[Flags::WRITE, Flags::BLOCKING])
        .keys(&[KeySpec::range(KeyFlags::TAKES, 1, -2, 1)])
        .since("2.0.0")
        .complexity("O(K) for K keys")
        .history(&[("6.0.0", "The timeout may have a fraction.")])
        .arguments(&[KEYS, TIMEOUT]),
    command("brpop", -3, LIST)
        .handler(Handler::Data(blocking::brpop))
        .summary(
            "Removes and returns the last element of the first list that exists; waits if there is \
             none.",
        )
        .flags(&[Flags::WRITE, Flags::BLOCKING])
        .keys(&[KeySpec::range(KeyFlags::TAKES, 1, -2, 1)])
        .since("2.0.0")
        .complexity("O(K) for K keys")
        .history(&[("6.0.0", "The timeout may have a fraction.")])
        .arguments(&[KEYS, TIMEOUT]),
    command("brpoplpush", 4, LIST)
        .handler(Handler::Data(blocking::brpoplpush))
        .summary("Moves an element like RPOPLPUSH; waits if there is none.")
        .flags(&[Flags::GROWS, Flags::BLOCKING])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .since("2.2.0")
        .deprecated("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")
        .history(&[("6.0.0", "The timeout may have a fraction.")])
        .arguments(&[key("source"), DESTINATION, TIMEOUT]),
];
