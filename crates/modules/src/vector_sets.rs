//! Command table of vector sets.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command, double, integer,
    one_of, string, word,
};
use coterie_types::DataType;
use coterie_vector_sets::{VectorSetType, commands};

use crate::host::run;

pub static TYPES: &[&dyn DataType] = &[&VectorSetType];

const LOGARITHMIC: &str = "O(log N)";

const ELEMENT: Argument = string("element");
const COUNT: Argument = integer("count").optional();
const WITH_SCORES: Argument = word("withscores", "WITHSCORES").optional();
const BLOB: Argument = string("blob").after("FP32");
const VALUES: Argument =
    block("values", &[integer("num"), double("value").multiple()]).after("VALUES");
const QUANTIZATIONS: &[Argument] = &[
    word("noquant", "NOQUANT"),
    word("bin", "BIN"),
    word("q8", "Q8"),
];
const ADDITION: &[Argument] = &[
    KEY,
    integer("dim").after("REDUCE").optional(),
    one_of("vector", &[BLOB, VALUES]),
    ELEMENT,
    word("cas", "CAS").optional(),
    one_of("quantization", QUANTIZATIONS).optional(),
    integer("candidates").after("EF").optional(),
    string("attributes").after("SETATTR").optional(),
    integer("numlinks").after("M").optional(),
];
const QUERY: &[Argument] = &[
    KEY,
    one_of("origin", &[ELEMENT.after("ELE"), BLOB, VALUES]),
    WITH_SCORES,
    word("withattribs", "WITHATTRIBS").optional(),
    COUNT.after("COUNT"),
    double("distance").after("EPSILON").optional(),
    integer("candidates").after("EF").optional(),
    string("expression").after("FILTER").optional(),
    integer("effort").after("FILTER-EF").optional(),
    word("truth", "TRUTH").optional(),
    word("nothread", "NOTHREAD").optional(),
];

/// Common properties of the vector set commands.
const VECTOR_SET: CommandSpec = CommandSpec::NEW.group("vector-set").since("8.0.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("vadd", -5, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vadd)))
        .summary("Adds an element, or replaces its vector.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity(LOGARITHMIC)
        .arguments(ADDITION),
    command("vcard", 2, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vcard)))
        .summary("Counts the elements.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("vdim", 2, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vdim)))
        .summary("Returns the dimensions of the stored vectors.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("vemb", -3, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vemb)))
        .summary("Returns the stored vector of an element.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(LOGARITHMIC)
        .arguments(&[KEY, ELEMENT, word("raw", "RAW").optional()]),
    command("vgetattr", 3, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vgetattr)))
        .summary("Returns the attributes of an element.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(LOGARITHMIC)
        .arguments(&[KEY, ELEMENT]),
    command("vinfo", 2, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vinfo)))
        .summary("Describes a vector set.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("vismember", 3, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vismember)))
        .summary("Tells whether an element exists.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("8.2.0")
        .complexity(LOGARITHMIC)
        .arguments(&[KEY, ELEMENT]),
    command("vlinks", -3, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vlinks)))
        .summary("Lists the neighbors of an element in each layer of the graph.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N) for each element that is not yet linked")
        .arguments(&[KEY, ELEMENT, WITH_SCORES]),
    command("vrandmember", -2, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vrandmember)))
        .summary("Returns random elements.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N) for each result")
        .arguments(&[KEY, COUNT]),
    command("vrange", -4, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vrange)))
        .summary("Lists the elements between two names.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("8.4.0")
        .complexity("O(log N + M), M being the number of results")
        .arguments(&[KEY, string("start"), string("end"), COUNT]),
    command("vrem", 3, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vrem)))
        .summary("Removes an element.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity(LOGARITHMIC)
        .arguments(&[KEY, ELEMENT]),
    command("vsetattr", 4, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vsetattr)))
        .summary("Sets or removes the attributes of an element.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity(LOGARITHMIC)
        .arguments(&[KEY, ELEMENT, string("json")]),
    command("vsim", -4, VECTOR_SET)
        .handler(Handler::Data(|call| run(call, commands::vsim)))
        .summary("Finds the elements that are most similar to a vector or an element.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N), or O(N) with TRUTH")
        .arguments(QUERY),
];
