//! Command table of `MEMORY`.

use coterie_executor::spec::{
    CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Locks, command, container, integer,
};

use super::{doctor, help, malloc_stats, purge, stats, usage};

/// Common properties of the subcommands of `MEMORY`.
const MEMORY: CommandSpec = CommandSpec::NEW.group("server").since("4.0.0");

/// `MEMORY` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[container("memory", MEMORY)
    .summary("Reports on the use of memory.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("memory|doctor", 2, MEMORY)
        .describing_server()
        .handler(Handler::Control(doctor))
        .summary("Judges the use of memory, in words.")
        .locks(Locks::All)
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_shards",
            "response_policy:special",
        ]),
    command("memory|help", 2, MEMORY)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("memory|malloc-stats", 2, MEMORY)
        .handler(Handler::Deferred(malloc_stats))
        .summary("Shows the allocator's own report.")
        .flags(&[Flags::ENDS_BY_ITSELF])
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_shards",
            "response_policy:special",
        ])
        .complexity("Grows with the allocated memory"),
    command("memory|purge", 2, MEMORY)
        .handler(Handler::Deferred(purge))
        .summary("Returns free memory to the operating system.")
        .flags(&[Flags::ENDS_BY_ITSELF])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .complexity("Grows with the allocated memory"),
    command("memory|stats", 2, MEMORY)
        .describing_server()
        .handler(Handler::Control(stats))
        .summary("Returns figures on the use of memory.")
        .locks(Locks::All)
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_shards",
            "response_policy:special",
        ]),
    command("memory|usage", -3, MEMORY)
        .handler(Handler::Data(usage))
        .summary("Returns the memory that a key uses.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::RO.union(KeyFlags::METADATA), 2)])
        .complexity("O(N) for N samples")
        .arguments(&[KEY, integer("count").after("SAMPLES").optional()]),
];
