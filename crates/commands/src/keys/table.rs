//! Command table of the generic commands.

use coterie_executor::spec::{
    Argument, Audit, Categories, CommandSpec, Databases, Flags, Handler, KEY, KEYS, KeyFlags,
    KeySpec, Locks, Parts, Plain, Portable, command, integer, key, one_of, word,
};

use super::{
    copy, del, exists, flushall, flushdb, kind, move_key, rename, renamenx, swapdb, touch,
};

/// Tells clients to add up the replies of all shards.
const SUM_OF_SHARDS: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];
const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

const KEY_ARGUMENT: &[Argument] = &[KEY];
const KEYS_ARGUMENT: &[Argument] = &[KEYS];
const RENAME_ARGUMENTS: &[Argument] = &[KEY, key("newkey").of_key_spec(1)];
const FLUSH_ARGUMENTS: &[Argument] = &[one_of(
    "async",
    &[
        word("async", "ASYNC").since("4.0.0"),
        word("sync", "SYNC").since("6.2.0"),
    ],
)
.optional()];
const FLUSH_HISTORY: &[(&str, &str)] = &[
    ("4.0.0", "New option `ASYNC`."),
    ("6.2.0", "New option `SYNC`."),
];

/// Common properties of the commands on keys of any type.
const GENERIC: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::KEYSPACE])
    .group("generic");

/// Common properties of `FLUSHDB` and `FLUSHALL`.
const FLUSH: CommandSpec = GENERIC
    .flags(&[Flags::WRITE])
    .categories(&[Categories::DANGEROUS])
    .locks(Locks::All)
    .audited(Audit::Flush)
    .tips(ALL_SHARDS)
    .group("server")
    .history(FLUSH_HISTORY)
    .arguments(FLUSH_ARGUMENTS);

/// The generic commands, except those on expiry.
pub static COMMANDS: &[CommandSpec] = &[
    command("del", -2, GENERIC)
        .handler(Handler::Data(del))
        .summary("Deletes keys and returns how many existed.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::rest(
            KeyFlags::RM
                .union(KeyFlags::DELETE)
                .union(KeyFlags::METADATA),
            1,
        )])
        .parts(Parts::Sum)
        .plain(Plain::Always)
        .portable(Portable::Always)
        .tips(SUM_OF_SHARDS)
        .complexity("O(1) for each key, and O(N) to free a value of N elements")
        .arguments(KEYS_ARGUMENT),
    command("unlink", -2, GENERIC)
        .handler(Handler::Data(del))
        .summary("Deletes keys at once and frees their memory in the background.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::rest(
            KeyFlags::RM
                .union(KeyFlags::DELETE)
                .union(KeyFlags::METADATA),
            1,
        )])
        .parts(Parts::Sum)
        .plain(Plain::Always)
        .tips(SUM_OF_SHARDS)
        .since("4.0.0")
        .complexity("O(1) for each key, and O(N) to free a value of N elements")
        .arguments(KEYS_ARGUMENT),
    command("exists", -2, GENERIC)
        .handler(Handler::Data(exists))
        .summary("Returns how many of the given keys exist; a key given twice counts twice.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::rest(KeyFlags::RO.union(KeyFlags::METADATA), 1)])
        .parts(Parts::Sum)
        .portable(Portable::Always)
        .tips(SUM_OF_SHARDS)
        .complexity("O(1) for each key")
        .history(&[("3.0.3", "Takes more than one key.")])
        .arguments(KEYS_ARGUMENT),
    command("type", 2, GENERIC)
        .handler(Handler::Data(kind))
        .summary("Returns the type of a key's value.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO.union(KeyFlags::METADATA))])
        .portable(Portable::Always)
        .arguments(KEY_ARGUMENT),
    command("touch", -2, GENERIC)
        .with_side_effects()
        .handler(Handler::Data(touch))
        .summary("Updates the last access time of keys and returns how many exist.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::rest(KeyFlags::RO.union(KeyFlags::METADATA), 1)])
        .parts(Parts::Sum)
        .tips(SUM_OF_SHARDS)
        .since("3.2.1")
        .complexity("O(1) for each key")
        .arguments(KEYS_ARGUMENT),
    command("rename", 3, GENERIC)
        .handler(Handler::Data(rename))
        .summary("Renames a key and replaces any other key with the new name.")
        .flags(&[Flags::WRITE])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::REPLACES, 2),
        ])
        .arguments(RENAME_ARGUMENTS),
    command("renamenx", 3, GENERIC)
        .handler(Handler::Data(renamenx))
        .summary("Renames a key, unless another key has the new name.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[
            KeySpec::first(KeyFlags::TAKES),
            KeySpec::at(KeyFlags::OW.union(KeyFlags::INSERT), 2),
        ])
        .history(&[("3.2.0", "Renaming a key to itself is no error.")])
        .arguments(RENAME_ARGUMENTS),
    command("copy", -3, GENERIC)
        .handler(Handler::Data(copy))
        .summary("Copies a key's value and expiry to another key.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::READS),
            KeySpec::at(KeyFlags::REPLACES, 2),
        ])
        .databases(Databases::Copies)
        .since("6.2.0")
        .complexity("O(N) for a value of N elements")
        .arguments(&[
            key("source"),
            key("destination").of_key_spec(1),
            integer("destination-db").after("DB").optional(),
            word("replace", "REPLACE").optional(),
        ]),
    command("move", -3, GENERIC)
        .handler(Handler::Data(move_key))
        .summary("Moves a key to another database, unless the key exists there and REPLACE is not given.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .locks(Locks::KeysWithUndo)
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .databases(Databases::Moves)
        .arguments(&[KEY, integer("db"), word("replace", "REPLACE").since("9.2.0").optional()]),
    command("swapdb", 3, GENERIC)
        .handler(Handler::Data(swapdb))
        .summary("Exchanges the contents of two databases.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .categories(&[Categories::DANGEROUS])
        .locks(Locks::All)
        .databases(Databases::Swaps)
        .audited(Audit::Flush)
        .group("server")
        .since("4.0.0")
        .complexity("O(N) for N clients that watch or await keys in these databases")
        .arguments(&[integer("index1"), integer("index2")]),
    command("flushdb", -1, FLUSH)
        .handler(Handler::Data(flushdb))
        .summary("Removes every key of the selected database.")
        .parts(Parts::Cleared { everything: false })
        .plain(Plain::Always)
        .complexity("O(N) for N keys"),
    command("flushall", -1, FLUSH)
        .handler(Handler::Data(flushall))
        .summary("Removes every key of every database.")
        .databases(Databases::All)
        .parts(Parts::Cleared { everything: true })
        .plain(Plain::Always)
        .complexity("O(N) for N keys"),
];
