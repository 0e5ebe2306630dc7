//! Command table of the commands on the whole keyspace.

use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, Locks, command, integer, pattern, string,
};

use super::random::randomkey;
use super::{dbsize, keys, scan};

/// Common properties of the commands on all keys.
const KEYSPACE: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::READONLY])
    .categories(&[Categories::KEYSPACE])
    .locks(Locks::All)
    .group("generic");

/// Scans of the keyspace, and its size.
pub static COMMANDS: &[CommandSpec] = &[
    command("dbsize", 1, KEYSPACE)
        .handler(Handler::Deferred(dbsize))
        .summary("Returns the number of keys in the selected database.")
        .flags(&[Flags::FAST])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .group("server"),
    command("randomkey", 1, KEYSPACE)
        .handler(Handler::Deferred(randomkey))
        .summary("Returns the name of a random key.")
        .tips(&[
            "request_policy:all_shards",
            "response_policy:special",
            "nondeterministic_output",
        ]),
    command("keys", 2, KEYSPACE)
        .handler(Handler::Deferred(keys))
        .summary("Returns the names of all keys that match a pattern.")
        .categories(&[Categories::DANGEROUS])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .complexity("O(N) for a database of N keys")
        .arguments(&[pattern("pattern")]),
    command("scan", -2, KEYSPACE)
        .handler(Handler::Deferred(scan))
        .summary("Returns the names of the keys in the selected database, a few with each call.")
        .tips(&[
            "nondeterministic_output",
            "request_policy:special",
            "response_policy:special",
        ])
        .since("2.8.0")
        .complexity("O(COUNT) for each call")
        .history(&[("6.0.0", "`TYPE` filters by type.")])
        .arguments(&[
            integer("cursor"),
            pattern("pattern").after("MATCH").optional(),
            integer("count").after("COUNT").optional(),
            string("type").after("TYPE").since("6.0.0").optional(),
        ]),
];
