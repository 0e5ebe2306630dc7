//! Command table of sparse arrays.

use coterie_arrays::{ArrayType, commands};
use coterie_types::DataType;

use super::host::run;
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys,
};

pub static TYPES: &[&dyn DataType] = &[&ArrayType];

const READS: CommandSpec = CommandSpec {
    flags: Flags::READONLY,
    categories: Categories::ARRAY,
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(KeyFlags::RO.union(KeyFlags::ACCESS))],
    ..CommandSpec::NEW
};
const CHANGES: CommandSpec = CommandSpec {
    flags: Flags::WRITE,
    key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::UPDATE))],
    ..READS
};
const DELETES: CommandSpec = CommandSpec {
    key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::DELETE))],
    ..CHANGES
};
const GROWS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::DENYOOM),
    ..CHANGES
};

const fn fast(spec: CommandSpec) -> CommandSpec {
    CommandSpec {
        flags: spec.flags.union(Flags::FAST),
        ..spec
    }
}

const fn integer(name: &'static str) -> Argument {
    Argument::new(name, "integer")
}

const fn text(name: &'static str) -> Argument {
    Argument::new(name, "string")
}

const MANY: &[&str] = &["multiple"];
const KEY: Argument = Argument::key("key");
const INDEX: Argument = integer("index");
const INDEXES: Argument = INDEX.flagged(MANY);
const START: Argument = integer("start");
const END: Argument = integer("end");
const LIMIT: Argument = integer("limit").after("LIMIT");
const VALUE: Argument = text("value");
const VALUES: Argument = VALUE.flagged(MANY);
const PREDICATES: Argument = Argument::one_of(
    "predicate",
    &[
        Argument::block("exact", &[Argument::word("exact", "EXACT"), text("string")]),
        Argument::block("match", &[Argument::word("match", "MATCH"), text("string")]),
        Argument::block("glob", &[Argument::word("glob", "GLOB"), text("pattern")]),
        Argument::block("re", &[Argument::word("re", "RE"), text("pattern")]),
    ],
)
.flagged(MANY);
const GREP_OPTIONS: Argument = Argument::one_of(
    "options",
    &[
        Argument::word("and", "AND"),
        Argument::word("or", "OR"),
        LIMIT,
        Argument::word("withvalues", "WITHVALUES"),
        Argument::word("nocase", "NOCASE"),
    ],
)
.flagged(&["optional", "multiple"]);
const OPERATION: Argument = Argument::one_of(
    "operation",
    &[
        Argument::word("sum", "SUM"),
        Argument::word("min", "MIN"),
        Argument::word("max", "MAX"),
        Argument::word("and", "AND"),
        Argument::word("or", "OR"),
        Argument::word("xor", "XOR"),
        Argument::block("match", &[Argument::word("match", "MATCH"), text("value")]),
        Argument::word("used", "USED"),
    ],
);

const EACH: &str = "O(log N) for each element that is named";
const RANGE: &str = "O(log N + M), M being the number of elements in the range";
const REPLY: &str = "O(log N + M), M being the length of the reply";

const fn docs(
    summary: &'static str,
    complexity: &'static str,
    arguments: &'static [Argument],
) -> Docs {
    Docs {
        summary,
        since: "8.8.0",
        group: "array",
        complexity,
        arguments,
        ..Docs::NEW
    }
}

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "arcount",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::arcount)),
        docs: docs(
            "Returns the number of elements of an array.",
            "O(1)",
            &[KEY],
        ),
        ..fast(READS)
    },
    CommandSpec {
        name: "ardel",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::ardel)),
        docs: docs(
            "Deletes the elements at some indexes.",
            EACH,
            &[KEY, INDEXES],
        ),
        ..fast(DELETES)
    },
    CommandSpec {
        name: "ardelrange",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::ardelrange)),
        docs: docs(
            "Deletes the elements in some ranges of indexes.",
            RANGE,
            &[KEY, Argument::block("range", &[START, END]).flagged(MANY)],
        ),
        ..DELETES
    },
    CommandSpec {
        name: "arget",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::arget)),
        docs: docs(
            "Returns the element at an index.",
            "O(log N)",
            &[KEY, INDEX],
        ),
        ..fast(READS)
    },
    CommandSpec {
        name: "argetrange",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::argetrange)),
        docs: docs(
            "Returns the element or a null for each index of a range.",
            REPLY,
            &[KEY, START, END],
        ),
        ..READS
    },
    CommandSpec {
        name: "argrep",
        arity: -6,
        handler: Handler::Data(|call| run(call, commands::argrep)),
        docs: docs(
            "Finds the elements of a range that match texts or patterns.",
            RANGE,
            &[KEY, text("start"), text("end"), PREDICATES, GREP_OPTIONS],
        ),
        ..READS
    },
    CommandSpec {
        name: "arinfo",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::arinfo)),
        docs: docs(
            "Describes an array.",
            "O(N)",
            &[KEY, Argument::word("full", "FULL").optional()],
        ),
        ..READS
    },
    CommandSpec {
        name: "arinsert",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::arinsert)),
        docs: docs(
            "Sets elements from the cursor on, and moves it behind them.",
            EACH,
            &[KEY, VALUES],
        ),
        ..fast(GROWS)
    },
    CommandSpec {
        name: "arlastitems",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::arlastitems)),
        docs: docs(
            "Returns the elements before the cursor.",
            REPLY,
            &[
                KEY,
                integer("count"),
                Argument::word("rev", "REV").optional(),
            ],
        ),
        ..READS
    },
    CommandSpec {
        name: "arlen",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::arlen)),
        docs: docs("Returns the index behind the last element.", "O(1)", &[KEY]),
        ..fast(READS)
    },
    CommandSpec {
        name: "armget",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::armget)),
        docs: docs(
            "Returns the elements at some indexes.",
            EACH,
            &[KEY, INDEXES],
        ),
        ..fast(READS)
    },
    CommandSpec {
        name: "armset",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::armset)),
        docs: docs(
            "Sets the elements at some indexes.",
            EACH,
            &[KEY, Argument::block("data", &[INDEX, VALUE]).flagged(MANY)],
        ),
        ..fast(GROWS)
    },
    CommandSpec {
        name: "arnext",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::arnext)),
        docs: docs("Returns the cursor of an array.", "O(1)", &[KEY]),
        ..fast(READS)
    },
    CommandSpec {
        name: "arop",
        arity: -5,
        handler: Handler::Data(|call| run(call, commands::arop)),
        docs: docs(
            "Computes one result from the elements of a range.",
            RANGE,
            &[KEY, START, END, OPERATION],
        ),
        ..READS
    },
    CommandSpec {
        name: "arring",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::arring)),
        docs: docs(
            "Adds elements to a ring buffer, in place of the oldest.",
            "O(log N) for each value, and O(N) if the size changes",
            &[KEY, integer("size"), VALUES],
        ),
        ..GROWS
    },
    CommandSpec {
        name: "arscan",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::arscan)),
        docs: docs(
            "Returns the elements of a range with their indexes.",
            REPLY,
            &[KEY, START, END, LIMIT.optional()],
        ),
        ..READS
    },
    CommandSpec {
        name: "arseek",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::arseek)),
        docs: docs("Moves the cursor of an array.", "O(1)", &[KEY, INDEX]),
        ..fast(CHANGES)
    },
    CommandSpec {
        name: "arset",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::arset)),
        docs: docs(
            "Sets consecutive elements from an index on.",
            EACH,
            &[KEY, INDEX, VALUES],
        ),
        ..fast(GROWS)
    },
];
