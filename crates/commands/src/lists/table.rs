//! Command table of the list commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Keys,
    Portable, block, command, integer, key, one_of, string, word,
};

use super::{change, ends, lookup, transfer};

const ELEMENT: Argument = string("element");
const ELEMENTS: Argument = ELEMENT.multiple();
pub(super) const DESTINATION: Argument = key("destination").of_key_spec(1);
pub(super) const SIDES: &[Argument] = &[word("left", "LEFT"), word("right", "RIGHT")];
pub(super) const AMOUNT: Argument = block(
    "how-many",
    &[
        one_of(
            "selector",
            &[
                integer("count").after("COUNT"),
                integer("exactly").after("EXACTLY"),
            ],
        ),
        one_of("ordering", &[word("obo", "OBO"), word("bulk", "BULK")]),
    ],
)
.optional();

const BY_ADDED: &str = "O(1) for each element";

/// Common properties of the list commands.
pub(super) const LIST: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::LIST])
    .group("list");

/// The list commands, except those that can wait.
pub static COMMANDS: &[CommandSpec] = &[
    command("lindex", 3, LIST)
        .handler(Handler::Data(lookup::lindex))
        .summary("Returns the element at an index.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .complexity("At most O(N) for a list of N elements; O(1) at its ends")
        .arguments(&[KEY, integer("index")]),
    command("linsert", 5, LIST)
        .handler(Handler::Data(change::linsert))
        .summary("Inserts an element before or after another one.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .since("2.2.0")
        .complexity("O(N) for N elements before the pivot")
        .arguments(&[
            KEY,
            one_of("where", &[word("before", "BEFORE"), word("after", "AFTER")]),
            string("pivot"),
            ELEMENT,
        ]),
    command("llen", 2, LIST)
        .handler(Handler::Data(lookup::llen))
        .summary("Returns the number of elements.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .arguments(&[KEY]),
    command("lmove", 5, LIST)
        .handler(Handler::Data(transfer::lmove))
        .summary("Moves an element from one end of a list to one end of another, and returns it.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .portable(Portable::Always)
        .since("6.2.0")
        .arguments(&[
            key("source"),
            DESTINATION,
            one_of("wherefrom", SIDES),
            one_of("whereto", SIDES),
        ]),
    command("lmovem", -5, LIST)
        .handler(Handler::Data(transfer::lmovem))
        .summary("Moves several elements from one end of a list to one end of another, and returns them.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::TAKES), KeySpec::at(KeyFlags::INSERTS, 2)])
        .since("8.10.0")
        .complexity("O(N) for N moved elements")
        .arguments(&[key("source"), DESTINATION, one_of("wherefrom", SIDES), one_of("whereto", SIDES), AMOUNT]),
    command("lmpop", -4, LIST)
        .handler(Handler::Data(ends::lmpop))
        .summary("Removes and returns elements of the first list that exists.")
        .flags(&[Flags::WRITE])
        .key_specs(&[KeySpec::counted(KeyFlags::TAKES, 1)])
        .positions(Keys::Found(ends::keys_of_lmpop))
        .since("7.0.0")
        .complexity("O(K + M) for K keys and M results")
        .arguments(&[
            integer("numkeys"),
            KEYS,
            one_of("where", SIDES),
            integer("count").after("COUNT").optional(),
        ]),
    command("lpop", -2, LIST)
        .handler(Handler::Data(ends::lpop))
        .summary("Removes and returns the first elements; deletes the key with the last element.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .portable(Portable::Always)
        .complexity("O(N) for N results")
        .history(&[("6.2.0", "Takes a count.")])
        .arguments(&[KEY, integer("count").since("6.2.0").optional()]),
    command("lpos", -3, LIST)
        .handler(Handler::Data(lookup::lpos))
        .summary("Returns the indices of elements with a value.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("6.0.6")
        .complexity("O(N) for N elements that are compared")
        .arguments(&[
            KEY,
            ELEMENT,
            integer("rank").after("RANK").optional(),
            integer("num-matches").after("COUNT").optional(),
            integer("len").after("MAXLEN").optional(),
        ]),
    command("lpush", -3, LIST)
        .handler(Handler::Data(ends::lpush))
        .summary(
            "Inserts elements at the start of a list, one after the other; creates the list if it \
             is missing.",
        )
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .portable(Portable::Always)
        .complexity(BY_ADDED)
        .history(&[("2.4.0", "Takes more than one element.")])
        .arguments(&[KEY, ELEMENTS]),
    command("lpushx", -3, LIST)
        .handler(Handler::Data(ends::lpushx))
        .summary("Inserts elements at the start of an existing list.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .since("2.2.0")
        .complexity(BY_ADDED)
        .history(&[("4.0.0", "Takes more than one element.")])
        .arguments(&[KEY, ELEMENTS]),
    command("lrange", 4, LIST)
        .handler(Handler::Data(lookup::lrange))
        .summary("Returns the elements between two indices.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .complexity("O(M) for M results, after that of LINDEX")
        .arguments(&[KEY, integer("start"), integer("stop")]),
    command("lrem", 4, LIST)
        .handler(Handler::Data(change::lrem))
        .summary("Removes elements with a value, counted from either end.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .portable(Portable::Always)
        .complexity("O(N) for a list of N elements")
        .arguments(&[KEY, integer("count"), ELEMENT]),
    command("lset", 4, LIST)
        .handler(Handler::Data(change::lset))
        .summary("Replaces the element at an index.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity("At most O(N) for a list of N elements; O(1) at its ends")
        .arguments(&[KEY, integer("index"), ELEMENT]),
    command("ltrim", 4, LIST)
        .handler(Handler::Data(change::ltrim))
        .summary("Keeps the elements between two indices, and removes the others.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .portable(Portable::Always)
        .complexity("O(N) for N removed elements")
        .arguments(&[KEY, integer("start"), integer("stop")]),
    command("rpop", -2, LIST)
        .handler(Handler::Data(ends::rpop))
        .summary("Removes and returns the last elements; deletes the key with the last element.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .portable(Portable::Always)
        .complexity("O(N) for N results")
        .history(&[("6.2.0", "Takes a count.")])
        .arguments(&[KEY, integer("count").since("6.2.0").optional()]),
    command("rpoplpush", 3, LIST)
        .handler(Handler::Data(transfer::rpoplpush))
        .summary("Moves the last element of a list to the start of another, and returns it.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::INSERTS, 2),
        ])
        .portable(Portable::Always)
        .since("1.2.0")
        .deprecated("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")
        .arguments(&[key("source"), DESTINATION]),
    command("rpush", -3, LIST)
        .handler(Handler::Data(ends::rpush))
        .summary("Appends elements to a list; creates the list if it is missing.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .portable(Portable::Always)
        .complexity(BY_ADDED)
        .history(&[("2.4.0", "Takes more than one element.")])
        .arguments(&[KEY, ELEMENTS]),
    command("rpushx", -3, LIST)
        .handler(Handler::Data(ends::rpushx))
        .summary("Appends elements to an existing list.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .since("2.2.0")
        .complexity(BY_ADDED)
        .history(&[("4.0.0", "Takes more than one element.")])
        .arguments(&[KEY, ELEMENTS]),
];
