//! Command table of `MEMORY`.

use super::{doctor, help, malloc_stats, purge, stats, usage};
use crate::executor::spec::{
    Argument, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks,
};

/// `MEMORY` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "memory",
    arity: -2,
    docs: Docs {
        summary: "Reports on the use of memory.",
        since: "4.0.0",
        group: "server",
        complexity: "Depends on subcommand.",
        ..Docs::NEW
    },
    subcommands: &[
        CommandSpec {
            name: "memory|doctor",
            arity: 2,
            handler: Handler::Control(doctor),
            locks: Locks::All,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_shards",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Judges the use of memory, in words.",
                since: "4.0.0",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "memory|help",
            arity: 2,
            handler: Handler::Control(help),
            flags: Flags::LOADING.union(Flags::STALE),
            docs: Docs {
                summary: "Lists the subcommands.",
                since: "4.0.0",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "memory|malloc-stats",
            arity: 2,
            handler: Handler::Deferred(malloc_stats),
            flags: Flags::ENDS_BY_ITSELF,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_shards",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Shows the allocator's own report.",
                since: "4.0.0",
                group: "server",
                complexity: "Depends on how much memory is allocated, could be slow",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "memory|purge",
            arity: 2,
            handler: Handler::Deferred(purge),
            flags: Flags::ENDS_BY_ITSELF,
            tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
            docs: Docs {
                summary: "Returns free memory to the operating system.",
                since: "4.0.0",
                group: "server",
                complexity: "Depends on how much memory is allocated, could be slow",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "memory|stats",
            arity: 2,
            handler: Handler::Control(stats),
            locks: Locks::All,
            tips: &[
                "nondeterministic_output",
                "request_policy:all_shards",
                "response_policy:special",
            ],
            docs: Docs {
                summary: "Returns figures on the use of memory.",
                since: "4.0.0",
                group: "server",
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
        CommandSpec {
            name: "memory|usage",
            arity: -3,
            handler: Handler::Data(usage),
            flags: Flags::READONLY,
            keys: Keys::SECOND,
            key_specs: &[KeySpec::range(
                KeyFlags::RO.union(KeyFlags::METADATA),
                2,
                0,
                1,
            )],
            docs: Docs {
                summary: "Returns the memory that a key uses.",
                since: "4.0.0",
                group: "server",
                complexity: "O(N) where N is the number of samples.",
                arguments: &[
                    Argument {
                        name: "key",
                        kind: "key",
                        key_spec_index: Some(0),
                        ..Argument::NEW
                    },
                    Argument {
                        name: "count",
                        kind: "integer",
                        token: "SAMPLES",
                        flags: &["optional"],
                        ..Argument::NEW
                    },
                ],
                ..Docs::NEW
            },
            ..CommandSpec::NEW
        },
    ],
    ..CommandSpec::NEW
}];
