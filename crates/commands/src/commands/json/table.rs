//! Command table of the JSON commands.

use coterie_json::commands;

use super::{debug_help, mget, mset, run, run_on};
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Parts,
};
use crate::redis_replication::valkey_json;

const READ: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const STORE: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);
const CHANGE: KeyFlags = STORE.union(KeyFlags::ACCESS);

const JSON: CommandSpec = CommandSpec {
    categories: Categories::JSON,
    ..CommandSpec::NEW
};
const READS: CommandSpec = CommandSpec {
    flags: Flags::READONLY,
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(READ)],
    ..JSON
};
const CHANGES: CommandSpec = CommandSpec {
    flags: Flags::WRITE,
    key_specs: &[KeySpec::first(CHANGE)],
    ..READS
};
const GROWS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::DENYOOM),
    ..CHANGES
};
const STORES: CommandSpec = CommandSpec {
    key_specs: &[KeySpec::first(STORE)],
    ..GROWS
};
const FROM_VALKEY: CommandSpec = CommandSpec {
    arity: -2,
    flags: Flags::WRITE.union(Flags::INTERNAL).union(Flags::NOSCRIPT),
    categories: Categories::empty(),
    docs: docs("Applies a command of a Valkey source.", KEY_AND_PATH),
    ..CHANGES
};

const KEY: Argument = Argument::key("key");
const PATH: Argument = Argument::new("path", "string");
const KEY_AND_PATH: &[Argument] = &[KEY, PATH.optional()];
const VALUE: Argument = Argument::new("value", "string");
const VALUES: Argument = VALUE.flagged(&["multiple"]);
const NUMBER: Argument = Argument::new("number", "double");
const INDEX: Argument = Argument::new("index", "integer");
const START: Argument = Argument::new("start", "integer");
const STOP: Argument = Argument::new("stop", "integer");
const CONDITION: Argument = Argument::one_of(
    "condition",
    &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
)
.optional();
const PRECISION: Argument = Argument::one_of(
    "precision",
    &[
        Argument::word("fp16", "FP16"),
        Argument::word("bf16", "BF16"),
        Argument::word("fp32", "FP32"),
        Argument::word("fp64", "FP64"),
    ],
)
.after("FPHA")
.since("8.8.0")
.optional();

const fn docs(summary: &'static str, arguments: &'static [Argument]) -> Docs {
    Docs {
        summary,
        since: "8.0.0",
        group: "json",
        complexity: "O(N), N being the size of what the path visits, returns or changes",
        arguments,
        ..Docs::NEW
    }
}

const DEBUG: &[CommandSpec] = &[
    CommandSpec {
        name: "json.debug|help",
        arity: 2,
        handler: Handler::Control(debug_help),
        flags: Flags::LOADING.union(Flags::STALE),
        docs: docs("Lists the subcommands.", &[]),
        ..JSON
    },
    CommandSpec {
        name: "json.debug|memory",
        arity: -3,
        handler: Handler::Data(|call| run_on(call, 2..3, commands::memory)),
        keys: Keys::SECOND,
        key_specs: &[KeySpec::range(READ, 2, 0, 1)],
        docs: docs(
            "Returns the memory of the values at a path, in bytes.",
            KEY_AND_PATH,
        ),
        ..READS
    },
];

/// The JSON commands.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "json.arrappend",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::arrappend)),
        docs: docs(
            "Appends values to the arrays at a path.",
            &[KEY, PATH, VALUES],
        ),
        ..GROWS
    },
    CommandSpec {
        name: "json.arrindex",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::arrindex)),
        docs: docs(
            "Returns where a value first occurs in the arrays at a path.",
            &[
                KEY,
                PATH,
                VALUE,
                Argument::block("range", &[START, STOP.optional()]).optional(),
            ],
        ),
        ..READS
    },
    CommandSpec {
        name: "json.arrinsert",
        arity: -5,
        handler: Handler::Data(|call| run(call, commands::arrinsert)),
        docs: docs(
            "Inserts values before an index of the arrays at a path.",
            &[KEY, PATH, INDEX, VALUES],
        ),
        ..GROWS
    },
    CommandSpec {
        name: "json.arrlen",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::arrlen)),
        docs: docs("Returns the lengths of the arrays at a path.", KEY_AND_PATH),
        ..READS
    },
    CommandSpec {
        name: "json.arrpop",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::arrpop)),
        docs: docs(
            "Removes and returns an element of the arrays at a path, by default the last.",
            &[
                KEY,
                Argument::block("element", &[PATH, INDEX.optional()]).optional(),
            ],
        ),
        ..CHANGES
    },
    CommandSpec {
        name: "json.arrtrim",
        arity: 5,
        handler: Handler::Data(|call| run(call, commands::arrtrim)),
        docs: docs(
            "Keeps only an inclusive range of the arrays at a path.",
            &[KEY, PATH, START, STOP],
        ),
        ..CHANGES
    },
    CommandSpec {
        name: "json.clear",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::clear)),
        docs: docs(
            "Empties the arrays and objects at a path, and sets numbers to 0.",
            KEY_AND_PATH,
        ),
        ..CHANGES
    },
    CommandSpec {
        name: "json.debug",
        arity: -2,
        docs: docs("Inspects documents.", &[]),
        subcommands: DEBUG,
        ..JSON
    },
    CommandSpec {
        name: "json.del",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::del)),
        docs: docs(
            "Removes the values at a path, and the key if that leaves the root empty.",
            KEY_AND_PATH,
        ),
        ..CHANGES
    },
    CommandSpec {
        name: "json.forget",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::del)),
        docs: docs("Is another name of JSON.DEL.", KEY_AND_PATH),
        ..CHANGES
    },
    CommandSpec {
        name: valkey_json::CLEAR,
        handler: Handler::Data(|call| run(call, commands::valkey_clear)),
        ..FROM_VALKEY
    },
    CommandSpec {
        name: valkey_json::DEL,
        handler: Handler::Data(|call| run(call, commands::valkey_del)),
        ..FROM_VALKEY
    },
    CommandSpec {
        name: "json.get",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::get)),
        docs: docs(
            "Returns the values at some paths as JSON text.",
            &[
                KEY,
                Argument::new("indent", "string").after("INDENT").optional(),
                Argument::new("newline", "string")
                    .after("NEWLINE")
                    .optional(),
                Argument::new("space", "string").after("SPACE").optional(),
                PATH.flagged(&["optional", "multiple"]),
            ],
        ),
        ..READS
    },
    CommandSpec {
        name: "json.merge",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::merge)),
        docs: docs(
            "Applies a merge patch (RFC 7396) to the values at a path.",
            &[KEY, PATH, VALUE],
        ),
        ..STORES
    },
    CommandSpec {
        name: "json.mget",
        arity: -3,
        handler: Handler::Data(mget),
        keys: Keys::Range {
            first: 1,
            last: -2,
            step: 1,
        },
        key_specs: &[KeySpec::range(READ, 1, -2, 1)],
        parts: Parts::Values,
        docs: docs(
            "Returns the values at one path of several documents.",
            &[KEY.flagged(&["multiple"]), PATH],
        ),
        ..READS
    },
    CommandSpec {
        name: "json.mset",
        arity: -4,
        handler: Handler::Data(mset),
        // It is not split like `MSET`, because one part could fail after another has succeeded.
        keys: Keys::Range {
            first: 1,
            last: -1,
            step: 3,
        },
        key_specs: &[KeySpec::range(CHANGE, 1, -1, 3)],
        docs: docs(
            "Sets values in several documents, all or none.",
            &[Argument::block("triplet", &[KEY, PATH, VALUE]).flagged(&["multiple"])],
        ),
        ..GROWS
    },
    CommandSpec {
        name: "json.numincrby",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::numincrby)),
        docs: docs("Adds to the numbers at a path.", &[KEY, PATH, NUMBER]),
        ..CHANGES
    },
    CommandSpec {
        name: "json.nummultby",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::nummultby)),
        docs: docs("Multiplies the numbers at a path.", &[KEY, PATH, NUMBER]),
        ..CHANGES
    },
    CommandSpec {
        name: "json.numpowby",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::numpowby)),
        docs: docs(
            "Raises the numbers at a path to a power.",
            &[KEY, PATH, NUMBER],
        ),
        ..CHANGES
    },
    CommandSpec {
        name: "json.objkeys",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::objkeys)),
        docs: docs("Returns the names in the objects at a path.", KEY_AND_PATH),
        ..READS
    },
    CommandSpec {
        name: "json.objlen",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::objlen)),
        docs: docs(
            "Returns the numbers of members of the objects at a path.",
            KEY_AND_PATH,
        ),
        ..READS
    },
    CommandSpec {
        name: "json.resp",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::resp)),
        docs: docs(
            "Returns the values at a path as nested replies.",
            KEY_AND_PATH,
        ),
        ..READS
    },
    CommandSpec {
        name: "json.set",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::set)),
        docs: docs(
            "Creates a document, replaces the values at a path, or adds a member.",
            &[KEY, PATH, VALUE, CONDITION, PRECISION],
        ),
        ..STORES
    },
    CommandSpec {
        name: "json.strappend",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::strappend)),
        docs: docs(
            "Appends to the strings at a path.",
            &[KEY, PATH.optional(), VALUE],
        ),
        ..GROWS
    },
    CommandSpec {
        name: "json.strlen",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::strlen)),
        docs: docs(
            "Returns the lengths in bytes of the strings at a path.",
            KEY_AND_PATH,
        ),
        ..READS
    },
    CommandSpec {
        name: "json.toggle",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::toggle)),
        docs: docs("Negates the booleans at a path.", &[KEY, PATH]),
        ..CHANGES
    },
    CommandSpec {
        name: "json.type",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::type_of)),
        docs: docs("Returns the types of the values at a path.", KEY_AND_PATH),
        ..READS
    },
];
