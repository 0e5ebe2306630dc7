//! Command table of the bitmap commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command,
    integer, key, one_of, string, word,
};

use super::{bit, count, field, operation};

const OFFSET: Argument = integer("offset");
const START: Argument = integer("start");
const END: Argument = integer("end");
const UNIT: Argument = one_of("index_unit", &[word("byte", "BYTE"), word("bit", "BIT")])
    .since("7.0.0")
    .optional();
const ENCODING: Argument = string("encoding");
const OVERFLOW: Argument = one_of(
    "wrap_sat_fail",
    &[
        word("wrap", "WRAP"),
        word("sat", "SAT"),
        word("fail", "FAIL"),
    ],
)
.after("OVERFLOW")
.optional();

/// Common properties of the bitmap commands.
const BITMAP: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::BITMAP])
    .group("bitmap");

/// The bitmap commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("bitcount", -2, BITMAP)
        .handler(Handler::Data(count::bitcount))
        .summary("Counts the set bits of a string or a part of it.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.6.0")
        .complexity("O(N)")
        .history(&[("7.0.0", "New option `BYTE|BIT`.")])
        .arguments(&[KEY, block("index", &[START, END, UNIT]).optional()]),
    command("bitfield", -2, BITMAP)
        .handler(Handler::Data(field::bitfield))
        .summary("Reads, sets and increments integers of any width within a string.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)
            .depending(field::key_flags)
            .noted("Some operations read the key, some change it")])
        .since("3.2.0")
        .complexity("O(1) for each operation")
        .arguments(&[
            KEY,
            one_of(
                "operation",
                &[
                    block("encoding_offset", &[ENCODING, OFFSET]).after("GET"),
                    block(
                        "write",
                        &[
                            OVERFLOW,
                            one_of(
                                "write_operation",
                                &[
                                    block(
                                        "encoding_offset_value",
                                        &[ENCODING, OFFSET, integer("value")],
                                    )
                                    .after("SET"),
                                    block(
                                        "encoding_offset_increment",
                                        &[ENCODING, OFFSET, integer("increment")],
                                    )
                                    .after("INCRBY"),
                                ],
                            ),
                        ],
                    ),
                ],
            )
            .zero_or_more(),
        ]),
    command("bitfield_ro", -2, BITMAP)
        .handler(Handler::Data(field::bitfield_ro))
        .summary("Reads integers of any width within a string.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("6.0.0")
        .complexity("O(1) for each operation")
        .arguments(&[
            KEY,
            block("encoding_offset", &[ENCODING, OFFSET])
                .after("GET")
                .zero_or_more_with_token(),
        ]),
    command("bitop", -4, BITMAP)
        .handler(Handler::Data(operation::bitop))
        .summary("Combines strings bit by bit and stores the result.")
        .flags(&[Flags::GROWS, Flags::WHOLE_VALUES])
        .keys(&[
            KeySpec::at(KeyFlags::REPLACES, 2),
            KeySpec::rest(KeyFlags::READS, 3),
        ])
        .since("2.6.0")
        .complexity("O(N)")
        .arguments(&[
            string("operation"),
            key("destkey"),
            KEY.of_key_spec(1).multiple(),
        ]),
    command("bitpos", -3, BITMAP)
        .handler(Handler::Data(count::bitpos))
        .summary("Finds the first set or clear bit of a string or a part of it.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.8.7")
        .complexity("O(N)")
        .history(&[("7.0.0", "New option `BYTE|BIT`.")])
        .arguments(&[
            KEY,
            integer("bit"),
            block(
                "index",
                &[START, block("end_index", &[END, UNIT]).optional()],
            )
            .optional(),
        ]),
    command("bitrangeintarray", -4, BITMAP)
        .handler(Handler::Data(count::bitrangeintarray))
        .summary("Returns the positions of the set or clear bits in a part of a string.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("8.12.0")
        .complexity("O(N)")
        .arguments(&[
            KEY,
            START,
            END,
            UNIT,
            integer("count").after("LIMIT").optional(),
            word("zeros", "ZEROS").optional(),
        ]),
    command("getbit", 3, BITMAP)
        .handler(Handler::Data(bit::getbit))
        .summary("Returns a bit of a string.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.2.0")
        .arguments(&[KEY, OFFSET]),
    command("setbit", 4, BITMAP)
        .handler(Handler::Data(bit::setbit))
        .summary("Sets or clears a bit of a string and returns its old value.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .since("2.2.0")
        .arguments(&[KEY, OFFSET, integer("value")]),
];
