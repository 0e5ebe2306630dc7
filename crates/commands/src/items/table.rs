//! Table of the item commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Keys, Locks,
    Metadata, block, command, container, integer, one_of, string, word,
};

use super::{batch, compute, functions, read, write};
use crate::expiry::arguments::EXPIRATION;

const RANGE_KEY: Argument = string("range-key");
const FUNCTION: Argument = string("function");
const VALUE: Argument = string("value");

const CONDITIONS: Argument = block(
    "conditions",
    &[
        one_of("existence", &[word("nx", "NX"), word("xx", "XX")]).optional(),
        string("etag").after("IFMATCH").optional(),
        string("other-etag").after("IFNONEMATCH").optional(),
        integer("version").after("IFVERSION").optional(),
    ],
);

const OPERATION: Argument = one_of(
    "operation",
    &[
        block("put", &[RANGE_KEY, VALUE, CONDITIONS, EXPIRATION]).after("PUT"),
        block("del", &[RANGE_KEY, CONDITIONS]).after("DEL"),
        block("check", &[RANGE_KEY, CONDITIONS]).after("CHECK"),
    ],
);

const SELECTION: Argument = block(
    "selection",
    &[
        string("prefix").after("PREFIX").optional(),
        string("lowest").after("FROM").optional(),
        string("highest").after("TO").optional(),
        RANGE_KEY.after("AFTER").optional(),
        word("rev", "REV").optional(),
        integer("count").after("LIMIT").optional(),
    ],
);

const WRITE_COMPLEXITY: &str = "O(1), or O(log N) if the key's N items have an order index.";

/// No version of Redis has these commands. One above 7.0 keeps them out of the way in which ACL rules are shown.
const ITEM: CommandSpec = CommandSpec::NEW.group("items").since("8.8.0");

/// Common properties of `ITEM.CALL` and `ITEM.CALL_RO`.
const CALL: CommandSpec = ITEM
    .flags(&[Flags::NOSCRIPT, Flags::SKIP_MONITOR, Flags::CALLS_FUNCTION])
    .categories(&[Categories::SCRIPTING])
    .complexity("That of the function")
    .arguments(&[
        FUNCTION,
        KEY,
        SELECTION,
        string("arg").after("ARGS").zero_or_more(),
    ]);

/// A command on the items of one key.
const ON_ITEMS: CommandSpec = ITEM.categories(&[Categories::HASH]);

/// A subcommand of `ITEM.FUNCTION`.
const FUNCTION_PART: CommandSpec = ITEM
    .about(Metadata::Functions)
    .flags(&[Flags::NOSCRIPT])
    .categories(&[Categories::SCRIPTING]);

static FUNCTION_SUBCOMMANDS: &[CommandSpec] = &[
    command("item.function|del", 3, FUNCTION_PART)
        .handler(Handler::Deferred(functions::delete))
        .summary("Deletes a compute function.")
        .flags(&[Flags::WRITE])
        .arguments(&[FUNCTION]),
    command("item.function|get", 3, FUNCTION_PART)
        .handler(Handler::Control(functions::get))
        .summary("Returns the script of a compute function.")
        .arguments(&[FUNCTION]),
    command("item.function|help", 2, ITEM)
        .describing_server()
        .handler(Handler::Control(functions::help))
        .summary("Describes the subcommands.")
        .flags(&[Flags::ANYTIME])
        .categories(&[Categories::SCRIPTING]),
    command("item.function|list", 2, FUNCTION_PART)
        .describing_server()
        .handler(Handler::Control(functions::list))
        .summary("Returns the names of all compute functions.")
        .complexity("O(N) where N is the number of libraries."),
    command("item.function|set", 4, FUNCTION_PART)
        .handler(Handler::Deferred(functions::set))
        .summary("Creates or replaces a compute function.")
        .flags(&[Flags::GROWS])
        .complexity("O(N) where N is the length of the script.")
        .arguments(&[FUNCTION, string("script")]),
];

/// The `ITEM.` commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("item.batch", -5, ON_ITEMS)
        .handler(Handler::Data(batch::batch))
        .summary("Stores and deletes several items if all conditions hold.")
        .flags(&[Flags::GROWS])
        .locks(Locks::KeysWithUndo)
        .key_specs(&[KeySpec::counted(KeyFlags::UPDATES, 1)])
        .positions(Keys::Found(batch::keys))
        .complexity("That of ITEM.PUT for each operation.")
        .arguments(&[integer("numkeys"), KEYS, OPERATION.multiple()]),
    command("item.call", -3, CALL)
        .handler(Handler::Script(compute::call))
        .summary("Calls a compute function, and rolls back if it fails.")
        .flags(&[Flags::MAY_REPLICATE])
        .keys(&[KeySpec::at(KeyFlags::EXCHANGES, 2)]),
    command("item.call_ro", -3, CALL)
        .with_side_effects()
        .handler(Handler::Script(compute::call_ro))
        .summary("Calls a compute function that only reads.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)]),
    command("item.del", -3, ON_ITEMS)
        .handler(Handler::Data(write::delete))
        .summary("Deletes an item, on request with conditions.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .complexity(WRITE_COMPLEXITY)
        .arguments(&[KEY, RANGE_KEY, CONDITIONS]),
    container("item.function", ITEM)
        .summary("Commands about compute functions.")
        .subcommands(FUNCTION_SUBCOMMANDS),
    command("item.get", 3, ON_ITEMS)
        .handler(Handler::Data(read::get))
        .summary("Returns an item with its ETag, version and expiry.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY, RANGE_KEY]),
    command("item.put", -4, ON_ITEMS)
        .handler(Handler::Data(write::put))
        .summary("Stores an item, on request with conditions and an expiry.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(WRITE_COMPLEXITY)
        .arguments(&[KEY, RANGE_KEY, VALUE, CONDITIONS, EXPIRATION]),
    command("item.range", -2, ON_ITEMS)
        .handler(Handler::Data(read::range))
        .summary("Returns a page of items in the order of their range keys.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(
            "O(log N + M) for M of N items. The first call on a large key takes O(N log N).",
        )
        .arguments(&[KEY, SELECTION]),
];
