//! Command table of the JSON commands.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Parts, block,
    command, container, double, integer, one_of, string, word,
};
use coterie_feeds::redis_replication::{dialect, valkey_json};
use coterie_json::commands;

use super::{debug_help, mget, mset, run, run_creating, run_on, source};

const PATH: Argument = string("path");
const KEY_AND_PATH: &[Argument] = &[KEY, PATH.optional()];
const VALUE: Argument = string("value");
const VALUES: Argument = VALUE.multiple();
const NUMBER: Argument = double("number");
const INDEX: Argument = integer("index");
const START: Argument = integer("start");
const STOP: Argument = integer("stop");
const CONDITION: Argument = one_of("condition", &[word("nx", "NX"), word("xx", "XX")]).optional();
const PRECISION: Argument = one_of(
    "precision",
    &[
        word("fp16", "FP16"),
        word("bf16", "BF16"),
        word("fp32", "FP32"),
        word("fp64", "FP64"),
    ],
)
.after("FPHA")
.since("8.8.0")
.optional();

/// Common properties of the JSON commands.
const JSON: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::JSON])
    .group("json")
    .since("8.0.0")
    .complexity("O(N), N being the size of what the path visits, returns or changes");

/// An internal command, which is in no category of its own.
const FROM_VALKEY: CommandSpec = CommandSpec::NEW
    .summary("Applies a command of a Valkey source.")
    .flags(&[Flags::WRITE, Flags::NOSCRIPT, Flags::INTERNAL])
    .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
    .group("json")
    .since("8.0.0")
    .complexity("O(N), N being the size of what the path visits, returns or changes")
    .arguments(KEY_AND_PATH);

const FROM_REDIS: CommandSpec = CommandSpec::NEW
    .handler(Handler::Data(source::write))
    .summary("Applies a JSON write of a source, which may have created missing members there.")
    .flags(&[Flags::GROWS, Flags::NOSCRIPT, Flags::INTERNAL])
    .group("json")
    .since("8.12.0")
    .complexity("O(N), N being the size of what the path visits, returns or changes")
    .arguments(&[
        string("setting"),
        string("command"),
        KEY,
        string("argument").multiple(),
    ]);

const DEBUG: &[CommandSpec] = &[
    command("json.debug|help", 2, JSON)
        .describing_server()
        .handler(Handler::Control(debug_help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("json.debug|memory", -3, JSON)
        .handler(Handler::Data(|call| run_on(call, 2..3, commands::memory)))
        .summary("Returns the memory of the values at a path, in bytes.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)])
        .arguments(KEY_AND_PATH),
];

/// The JSON commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("json.arrappend", -3, JSON)
        .handler(Handler::Data(|call| {
            run_creating(call, commands::arrappend)
        }))
        .summary("Appends values to the arrays at a path.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, VALUES]),
    command("json.arrindex", -4, JSON)
        .handler(Handler::Data(|call| run(call, commands::arrindex)))
        .summary("Returns where a value first occurs in the arrays at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[
            KEY,
            PATH,
            VALUE,
            block("range", &[START, STOP.optional()]).optional(),
        ]),
    command("json.arrinsert", -5, JSON)
        .handler(Handler::Data(|call| {
            run_creating(call, commands::arrinsert)
        }))
        .summary("Inserts values before an index of the arrays at a path.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, INDEX, VALUES]),
    command("json.arrlen", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::arrlen)))
        .summary("Returns the lengths of the arrays at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
    command("json.arrpop", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::arrpop)))
        .summary("Removes and returns an element of the arrays at a path, by default the last.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, block("element", &[PATH, INDEX.optional()]).optional()]),
    command("json.arrtrim", 5, JSON)
        .handler(Handler::Data(|call| run(call, commands::arrtrim)))
        .summary("Keeps only an inclusive range of the arrays at a path.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, START, STOP]),
    command("json.clear", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::clear)))
        .summary("Empties the arrays and objects at a path, and sets numbers to 0.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(KEY_AND_PATH),
    container("json.debug", JSON)
        .summary("Inspects documents.")
        .categories(&[Categories::JSON])
        .complexity("O(N), N being the size of what the path visits, returns or changes")
        .subcommands(DEBUG),
    command("json.del", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::del)))
        .summary("Removes the values at a path, and the key if that leaves the root empty.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(KEY_AND_PATH),
    command("json.forget", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::del)))
        .summary("Is another name of JSON.DEL.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(KEY_AND_PATH),
    command(dialect::JSON_WRITE, -5, FROM_REDIS).keys(&[KeySpec::at(KeyFlags::EXCHANGES, 3)]),
    command(dialect::JSON_MSET, -6, FROM_REDIS).keys(&[KeySpec::range(
        KeyFlags::EXCHANGES,
        3,
        -1,
        3,
    )]),
    command(valkey_json::CLEAR, -2, FROM_VALKEY)
        .handler(Handler::Data(|call| run(call, commands::valkey_clear))),
    command(valkey_json::DEL, -2, FROM_VALKEY)
        .handler(Handler::Data(|call| run(call, commands::valkey_del))),
    command("json.get", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::get)))
        .summary("Returns the values at some paths as JSON text.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[
            KEY,
            string("indent").after("INDENT").optional(),
            string("newline").after("NEWLINE").optional(),
            string("space").after("SPACE").optional(),
            PATH.zero_or_more(),
        ]),
    command("json.merge", -4, JSON)
        .handler(Handler::Data(|call| run_creating(call, commands::merge)))
        .summary("Applies a merge patch (RFC 7396) to the values at a path.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, PATH, VALUE]),
    command("json.mget", -3, JSON)
        .handler(Handler::Data(mget))
        .summary("Returns the values at one path of several documents.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::range(KeyFlags::READS, 1, -2, 1)])
        .parts(Parts::Values)
        .arguments(&[KEYS, PATH]),
    command("json.mset", -4, JSON)
        .handler(Handler::Data(mset))
        .summary("Sets values in several documents, all or none.")
        .flags(&[Flags::GROWS])
        // It is not split like `MSET`, because one part could fail after another has succeeded.
        .keys(&[KeySpec::range(KeyFlags::EXCHANGES, 1, -1, 3)])
        .arguments(&[block("triplet", &[KEY, PATH, VALUE]).multiple()]),
    command("json.numincrby", 4, JSON)
        .handler(Handler::Data(|call| {
            run_creating(call, commands::numincrby)
        }))
        .summary("Adds to the numbers at a path.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, NUMBER]),
    command("json.nummultby", 4, JSON)
        .handler(Handler::Data(|call| run(call, commands::nummultby)))
        .summary("Multiplies the numbers at a path.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, NUMBER]),
    command("json.numpowby", 4, JSON)
        .handler(Handler::Data(|call| run(call, commands::numpowby)))
        .summary("Raises the numbers at a path to a power.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH, NUMBER]),
    command("json.objkeys", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::objkeys)))
        .summary("Returns the names in the objects at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
    command("json.objlen", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::objlen)))
        .summary("Returns the numbers of members of the objects at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
    command("json.resp", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::resp)))
        .summary("Returns the values at a path as nested replies.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
    command("json.set", -4, JSON)
        .handler(Handler::Data(|call| run_creating(call, commands::set)))
        .summary("Creates a document, replaces the values at a path, or adds a member.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, PATH, VALUE, CONDITION, PRECISION]),
    command("json.strappend", -3, JSON)
        .handler(Handler::Data(|call| {
            run_creating(call, commands::strappend)
        }))
        .summary("Appends to the strings at a path.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH.optional(), VALUE]),
    command("json.strlen", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::strlen)))
        .summary("Returns the lengths in bytes of the strings at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
    command("json.toggle", 3, JSON)
        .handler(Handler::Data(|call| run(call, commands::toggle)))
        .summary("Negates the booleans at a path.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .arguments(&[KEY, PATH]),
    command("json.type", -2, JSON)
        .handler(Handler::Data(|call| run(call, commands::type_of)))
        .summary("Returns the types of the values at a path.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(KEY_AND_PATH),
];
