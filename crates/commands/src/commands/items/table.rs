//! Table of the item commands.

use super::{batch, compute, functions, read, write};
use crate::commands::hashes::EXPIRATION;
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks,
};

const KEY: Argument = Argument::key("key");
const RANGE_KEY: Argument = Argument::new("range-key", "string");
const FUNCTION: Argument = Argument::new("function", "string");
const VALUE: Argument = Argument::new("value", "string");

const CONDITIONS: Argument = Argument::block(
    "conditions",
    &[
        Argument::one_of(
            "existence",
            &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
        )
        .optional(),
        Argument::new("etag", "string").after("IFMATCH").optional(),
        Argument::new("other-etag", "string")
            .after("IFNONEMATCH")
            .optional(),
        Argument::new("version", "integer")
            .after("IFVERSION")
            .optional(),
    ],
);

const OPERATION: Argument = Argument::one_of(
    "operation",
    &[
        Argument::block("put", &[RANGE_KEY, VALUE, CONDITIONS, EXPIRATION]).after("PUT"),
        Argument::block("del", &[RANGE_KEY, CONDITIONS]).after("DEL"),
        Argument::block("check", &[RANGE_KEY, CONDITIONS]).after("CHECK"),
    ],
);

const SELECTION: Argument = Argument::block(
    "selection",
    &[
        Argument::new("prefix", "string").after("PREFIX").optional(),
        Argument::new("lowest", "string").after("FROM").optional(),
        Argument::new("highest", "string").after("TO").optional(),
        RANGE_KEY.after("AFTER").optional(),
        Argument::word("rev", "REV").optional(),
        Argument::new("count", "integer").after("LIMIT").optional(),
    ],
);

const READ: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const UPDATED: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);

/// No version of Redis has these commands. One above 7.0 keeps them out of the way in which ACL rules are shown.
const DOCS: Docs = Docs {
    since: "8.8.0",
    group: "items",
    ..Docs::NEW
};

/// Common properties of the commands on the items of one key.
const ITEM: CommandSpec = CommandSpec {
    categories: Categories::HASH,
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(READ)],
    ..CommandSpec::NEW
};

const WRITE_COMPLEXITY: &str = "O(1), or O(log N) if the key's N items have an order index.";

/// Common properties of `ITEM.CALL` and `ITEM.CALL_RO`.
const CALL: CommandSpec = CommandSpec {
    arity: -3,
    flags: Flags::NOSCRIPT
        .union(Flags::CALLS_FUNCTION)
        .union(Flags::SKIP_MONITOR),
    categories: Categories::SCRIPTING,
    keys: Keys::SECOND,
    docs: Docs {
        complexity: "Depends on the function that is executed.",
        arguments: &[
            FUNCTION,
            KEY,
            SELECTION,
            Argument::new("arg", "string")
                .after("ARGS")
                .flagged(&["optional", "multiple"]),
        ],
        ..DOCS
    },
    ..CommandSpec::NEW
};

/// Common properties of the subcommands of `ITEM.FUNCTION`.
const FUNCTION_PART: CommandSpec = CommandSpec {
    flags: Flags::NOSCRIPT,
    categories: Categories::SCRIPTING,
    ..CommandSpec::NEW
};

static FUNCTION_SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "item.function|del",
        arity: 3,
        handler: Handler::Deferred(functions::delete),
        flags: Flags::NOSCRIPT.union(Flags::WRITE),
        docs: Docs {
            summary: "Deletes a compute function.",
            arguments: &[FUNCTION],
            ..DOCS
        },
        ..FUNCTION_PART
    },
    CommandSpec {
        name: "item.function|get",
        arity: 3,
        handler: Handler::Control(functions::get),
        docs: Docs {
            summary: "Returns the script of a compute function.",
            arguments: &[FUNCTION],
            ..DOCS
        },
        ..FUNCTION_PART
    },
    CommandSpec {
        name: "item.function|help",
        arity: 2,
        handler: Handler::Control(functions::help),
        flags: Flags::LOADING.union(Flags::STALE),
        docs: Docs {
            summary: "Describes the subcommands.",
            ..DOCS
        },
        ..FUNCTION_PART
    },
    CommandSpec {
        name: "item.function|list",
        arity: 2,
        handler: Handler::Control(functions::list),
        docs: Docs {
            summary: "Returns the names of all compute functions.",
            complexity: "O(N) where N is the number of libraries.",
            ..DOCS
        },
        ..FUNCTION_PART
    },
    CommandSpec {
        name: "item.function|set",
        arity: 4,
        handler: Handler::Deferred(functions::set),
        flags: Flags::NOSCRIPT.union(Flags::WRITE).union(Flags::DENYOOM),
        docs: Docs {
            summary: "Creates or replaces a compute function.",
            complexity: "O(N) where N is the length of the script.",
            arguments: &[FUNCTION, Argument::new("script", "string")],
            ..DOCS
        },
        ..FUNCTION_PART
    },
];

/// The `ITEM.` commands.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "item.batch",
        arity: -5,
        handler: Handler::Data(batch::batch),
        locks: Locks::KeysWithUndo,
        flags: Flags::WRITE.union(Flags::DENYOOM).union(Flags::MOVABLEKEYS),
        keys: Keys::Found(batch::keys),
        key_specs: &[KeySpec::counted(UPDATED, 1)],
        docs: Docs {
            summary: "Stores and deletes several items if all conditions hold.",
            complexity: "That of ITEM.PUT for each operation.",
            arguments: &[
                Argument::new("numkeys", "integer"),
                KEY.flagged(&["multiple"]),
                OPERATION.flagged(&["multiple"]),
            ],
            ..DOCS
        },
        ..ITEM
    },
    CommandSpec {
        name: "item.call",
        handler: Handler::Script(compute::call),
        flags: CALL.flags.union(Flags::MAY_REPLICATE),
        key_specs: &[KeySpec::range(UPDATED.union(KeyFlags::ACCESS), 2, 0, 1)],
        docs: Docs {
            summary: "Calls a compute function, and rolls back if it fails.",
            ..CALL.docs
        },
        ..CALL
    },
    CommandSpec {
        name: "item.call_ro",
        handler: Handler::Script(compute::call_ro),
        flags: CALL.flags.union(Flags::READONLY),
        key_specs: &[KeySpec::range(READ, 2, 0, 1)],
        docs: Docs {
            summary: "Calls a compute function that only reads.",
            ..CALL.docs
        },
        ..CALL
    },
    CommandSpec {
        name: "item.del",
        arity: -3,
        handler: Handler::Data(write::delete),
        flags: Flags::WRITE.union(Flags::FAST),
        key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::DELETE))],
        docs: Docs {
            summary: "Deletes an item, on request with conditions.",
            complexity: WRITE_COMPLEXITY,
            arguments: &[KEY, RANGE_KEY, CONDITIONS],
            ..DOCS
        },
        ..ITEM
    },
    CommandSpec {
        name: "item.function",
        arity: -2,
        subcommands: FUNCTION_SUBCOMMANDS,
        docs: Docs {
            summary: "Commands about compute functions.",
            complexity: "Depends on subcommand.",
            ..DOCS
        },
        ..CommandSpec::NEW
    },
    CommandSpec {
        name: "item.get",
        arity: 3,
        handler: Handler::Data(read::get),
        flags: Flags::READONLY.union(Flags::FAST),
        docs: Docs {
            summary: "Returns an item with its ETag, version and expiry.",
            arguments: &[KEY, RANGE_KEY],
            ..DOCS
        },
        ..ITEM
    },
    CommandSpec {
        name: "item.put",
        arity: -4,
        handler: Handler::Data(write::put),
        flags: Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST),
        key_specs: &[KeySpec::first(UPDATED)],
        docs: Docs {
            summary: "Stores an item, on request with conditions and an expiry.",
            complexity: WRITE_COMPLEXITY,
            arguments: &[KEY, RANGE_KEY, VALUE, CONDITIONS, EXPIRATION],
            ..DOCS
        },
        ..ITEM
    },
    CommandSpec {
        name: "item.range",
        arity: -2,
        handler: Handler::Data(read::range),
        flags: Flags::READONLY,
        docs: Docs {
            summary: "Returns a page of items in the order of their range keys.",
            complexity: "O(log N + M) for M of N items. The first call on a large key takes O(N log N).",
            arguments: &[KEY, SELECTION],
            ..DOCS
        },
        ..ITEM
    },
];
