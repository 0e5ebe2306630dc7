//! Command table of sparse arrays.

use coterie_arrays::{ArrayType, commands};
use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command,
    integer, one_of, string, word,
};
use coterie_types::DataType;

use crate::host::run;

pub static TYPES: &[&dyn DataType] = &[&ArrayType];

const INDEX: Argument = integer("index");
const INDEXES: Argument = INDEX.multiple();
const START: Argument = integer("start");
const END: Argument = integer("end");
const LIMIT: Argument = integer("limit").after("LIMIT");
const VALUE: Argument = string("value");
const VALUES: Argument = VALUE.multiple();
const PREDICATES: Argument = one_of(
    "predicate",
    &[
        block("exact", &[word("exact", "EXACT"), string("string")]),
        block("match", &[word("match", "MATCH"), string("string")]),
        block("glob", &[word("glob", "GLOB"), string("pattern")]),
        block("re", &[word("re", "RE"), string("pattern")]),
    ],
)
.multiple();
const GREP_OPTIONS: Argument = one_of(
    "options",
    &[
        word("and", "AND"),
        word("or", "OR"),
        LIMIT,
        word("withvalues", "WITHVALUES"),
        word("nocase", "NOCASE"),
    ],
)
.zero_or_more();
const OPERATION: Argument = one_of(
    "operation",
    &[
        word("sum", "SUM"),
        word("min", "MIN"),
        word("max", "MAX"),
        word("and", "AND"),
        word("or", "OR"),
        word("xor", "XOR"),
        block("match", &[word("match", "MATCH"), string("value")]),
        word("used", "USED"),
    ],
);

const EACH: &str = "O(log N) for each element that is named";
const RANGE: &str = "O(log N + M), M being the number of elements in the range";
const REPLY: &str = "O(log N + M), M being the length of the reply";

/// Common properties of the array commands.
const ARRAY: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::ARRAY])
    .group("array")
    .since("8.8.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("arcount", 2, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arcount)))
        .summary("Returns the number of elements of an array.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("ardel", -3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::ardel)))
        .summary("Deletes the elements at some indexes.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .complexity(EACH)
        .arguments(&[KEY, INDEXES]),
    command("ardelrange", -4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::ardelrange)))
        .summary("Deletes the elements in some ranges of indexes.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .complexity(RANGE)
        .arguments(&[KEY, block("range", &[START, END]).multiple()]),
    command("arget", 3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arget)))
        .summary("Returns the element at an index.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N)")
        .arguments(&[KEY, INDEX]),
    command("argetrange", 4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::argetrange)))
        .summary("Returns the element or a null for each index of a range.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(REPLY)
        .arguments(&[KEY, START, END]),
    command("argrep", -6, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::argrep)))
        .summary("Finds the elements of a range that match texts or patterns.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(RANGE)
        .arguments(&[
            KEY,
            string("start"),
            string("end"),
            PREDICATES,
            GREP_OPTIONS,
        ]),
    command("arinfo", -2, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arinfo)))
        .summary("Describes an array.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(N)")
        .arguments(&[KEY, word("full", "FULL").optional()]),
    command("arinsert", -3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arinsert)))
        .summary("Sets elements from the cursor on, and moves it behind them.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(EACH)
        .arguments(&[KEY, VALUES]),
    command("arlastitems", -3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arlastitems)))
        .summary("Returns the elements before the cursor.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(REPLY)
        .arguments(&[KEY, integer("count"), word("rev", "REV").optional()]),
    command("arlen", 2, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arlen)))
        .summary("Returns the index behind the last element.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("armget", -3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::armget)))
        .summary("Returns the elements at some indexes.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(EACH)
        .arguments(&[KEY, INDEXES]),
    command("armset", -4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::armset)))
        .summary("Sets the elements at some indexes.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(EACH)
        .arguments(&[KEY, block("data", &[INDEX, VALUE]).multiple()]),
    command("arnext", 2, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arnext)))
        .summary("Returns the cursor of an array.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("arop", -5, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arop)))
        .summary("Computes one result from the elements of a range.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(RANGE)
        .arguments(&[KEY, START, END, OPERATION]),
    command("arring", -4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arring)))
        .summary("Adds elements to a ring buffer, in place of the oldest.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity("O(log N) for each value, and O(N) if the size changes")
        .arguments(&[KEY, integer("size"), VALUES]),
    command("arscan", -4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arscan)))
        .summary("Returns the elements of a range with their indexes.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(REPLY)
        .arguments(&[KEY, START, END, LIMIT.optional()]),
    command("arseek", 3, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arseek)))
        .summary("Moves the cursor of an array.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, INDEX]),
    command("arset", -4, ARRAY)
        .handler(Handler::Data(|call| run(call, commands::arset)))
        .summary("Sets consecutive elements from an index on.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(EACH)
        .arguments(&[KEY, INDEX, VALUES]),
];
