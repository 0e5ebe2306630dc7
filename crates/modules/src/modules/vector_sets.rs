//! Command table of vector sets.

use coterie_types::DataType;
use coterie_vector_sets::{VectorSetType, commands};

use super::host::run;
use crate::executor::spec::{Argument, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys};

pub static TYPES: &[&dyn DataType] = &[&VectorSetType];

const READS: CommandSpec = CommandSpec {
    flags: Flags::READONLY,
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(KeyFlags::RO.union(KeyFlags::ACCESS))],
    ..CommandSpec::NEW
};
const FAST: CommandSpec = CommandSpec {
    flags: Flags::READONLY.union(Flags::FAST),
    ..READS
};
const WRITES: CommandSpec = CommandSpec {
    flags: Flags::WRITE,
    key_specs: &[KeySpec::first(
        KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE),
    )],
    ..READS
};
const GROWS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::DENYOOM),
    ..WRITES
};

const LOGARITHMIC: &str = "O(log N)";

const KEY: Argument = Argument::key("key");
const ELEMENT: Argument = text("element");
const COUNT: Argument = integer("count");
const WITH_SCORES: Argument = flag("withscores", "WITHSCORES");
const BLOB: Argument = text("blob").after("FP32");
const VALUES: Argument = Argument::block(
    "values",
    &[
        Argument::new("num", "integer"),
        Argument::new("value", "double").flagged(&["multiple"]),
    ],
)
.after("VALUES");
const QUANTIZATIONS: &[Argument] = &[
    Argument::word("noquant", "NOQUANT"),
    Argument::word("bin", "BIN"),
    Argument::word("q8", "Q8"),
];
const ADDITION: &[Argument] = &[
    KEY,
    integer("dim").after("REDUCE"),
    Argument::one_of("vector", &[BLOB, VALUES]),
    ELEMENT,
    flag("cas", "CAS"),
    Argument::one_of("quantization", QUANTIZATIONS).optional(),
    integer("candidates").after("EF"),
    text("attributes").after("SETATTR").optional(),
    integer("numlinks").after("M"),
];
const QUERY: &[Argument] = &[
    KEY,
    Argument::one_of("origin", &[ELEMENT.after("ELE"), BLOB, VALUES]),
    WITH_SCORES,
    flag("withattribs", "WITHATTRIBS"),
    COUNT.after("COUNT"),
    Argument::new("distance", "double")
        .after("EPSILON")
        .optional(),
    integer("candidates").after("EF"),
    text("expression").after("FILTER").optional(),
    integer("effort").after("FILTER-EF"),
    flag("truth", "TRUTH"),
    flag("nothread", "NOTHREAD"),
];

const fn text(name: &'static str) -> Argument {
    Argument::new(name, "string")
}

const fn integer(name: &'static str) -> Argument {
    Argument::new(name, "integer").optional()
}

const fn flag(name: &'static str, token: &'static str) -> Argument {
    Argument::word(name, token).optional()
}

const fn docs(
    summary: &'static str,
    complexity: &'static str,
    arguments: &'static [Argument],
) -> Docs {
    Docs {
        summary,
        since: "8.0.0",
        group: "vector-set",
        complexity,
        arguments,
        ..Docs::NEW
    }
}

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "vadd",
        arity: -5,
        handler: Handler::Data(|call| run(call, commands::vadd)),
        docs: docs(
            "Adds an element, or replaces its vector.",
            LOGARITHMIC,
            ADDITION,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "vcard",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::vcard)),
        docs: docs("Counts the elements.", "O(1)", &[KEY]),
        ..FAST
    },
    CommandSpec {
        name: "vdim",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::vdim)),
        docs: docs(
            "Returns the dimensions of the stored vectors.",
            "O(1)",
            &[KEY],
        ),
        ..FAST
    },
    CommandSpec {
        name: "vemb",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::vemb)),
        docs: docs(
            "Returns the stored vector of an element.",
            LOGARITHMIC,
            &[KEY, ELEMENT, flag("raw", "RAW")],
        ),
        ..FAST
    },
    CommandSpec {
        name: "vgetattr",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::vgetattr)),
        docs: docs(
            "Returns the attributes of an element.",
            LOGARITHMIC,
            &[KEY, ELEMENT],
        ),
        ..FAST
    },
    CommandSpec {
        name: "vinfo",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::vinfo)),
        docs: docs("Describes a vector set.", "O(1)", &[KEY]),
        ..FAST
    },
    CommandSpec {
        name: "vismember",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::vismember)),
        docs: Docs {
            since: "8.2.0",
            ..docs(
                "Tells whether an element exists.",
                LOGARITHMIC,
                &[KEY, ELEMENT],
            )
        },
        ..READS
    },
    CommandSpec {
        name: "vlinks",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::vlinks)),
        docs: docs(
            "Lists the neighbors of an element in each layer of the graph.",
            "O(log N) for each element that is not yet linked",
            &[KEY, ELEMENT, WITH_SCORES],
        ),
        ..FAST
    },
    CommandSpec {
        name: "vrandmember",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::vrandmember)),
        docs: docs(
            "Returns random elements.",
            "O(log N) for each result",
            &[KEY, COUNT],
        ),
        ..READS
    },
    CommandSpec {
        name: "vrange",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::vrange)),
        docs: Docs {
            since: "8.4.0",
            ..docs(
                "Lists the elements between two names.",
                "O(log N + M), M being the number of results",
                &[KEY, text("start"), text("end"), COUNT],
            )
        },
        ..READS
    },
    CommandSpec {
        name: "vrem",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::vrem)),
        docs: docs("Removes an element.", LOGARITHMIC, &[KEY, ELEMENT]),
        ..WRITES
    },
    CommandSpec {
        name: "vsetattr",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::vsetattr)),
        flags: GROWS.flags.union(Flags::FAST),
        docs: docs(
            "Sets or removes the attributes of an element.",
            LOGARITHMIC,
            &[KEY, ELEMENT, text("json")],
        ),
        ..WRITES
    },
    CommandSpec {
        name: "vsim",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::vsim)),
        docs: docs(
            "Finds the elements that are most similar to a vector or an element.",
            "O(log N), or O(N) with TRUTH",
            QUERY,
        ),
        ..READS
    },
];
