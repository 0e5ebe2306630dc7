//! Command table of the HyperLogLog commands.

use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Secrets, command, key,
    string,
};

use super::{count, debug, merge, pfadd};

/// Common properties of the HyperLogLog commands.
const SKETCH: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::HYPERLOGLOG])
    .group("hyperloglog")
    .since("2.8.9");

/// The HyperLogLog commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("pfadd", -2, SKETCH)
        .handler(Handler::Data(pfadd))
        .summary("Adds elements to a HyperLogLog; creates it if it is missing.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .complexity("O(1) for each element")
        .arguments(&[KEY, string("element").zero_or_more()]),
    command("pfcount", -2, SKETCH)
        .handler(Handler::Data(count::pfcount))
        .summary("Estimates how many distinct elements were added to one or several HyperLogLogs.")
        .flags(&[Flags::READONLY, Flags::MAY_REPLICATE])
        .keys(&[KeySpec::rest(KeyFlags::RW.union(KeyFlags::ACCESS), 1)
            .noted("Written, because the estimate is cached in the value.")])
        .complexity("O(1) for each key; a single key has a cached count")
        .arguments(&[KEYS]),
    command("pfdebug", 3, SKETCH)
        .handler(Handler::Data(debug::pfdebug))
        .summary("Shows the encoding and the registers of a HyperLogLog.")
        .flags(&[Flags::GROWS, Flags::ADMIN])
        .keys(&[KeySpec::at(KeyFlags::RW.union(KeyFlags::ACCESS), 2)])
        .secrets(Secrets::None)
        .complexity("N/A")
        .for_system()
        .arguments(&[string("subcommand"), KEY]),
    command("pfmerge", -2, SKETCH)
        .handler(Handler::Data(merge::pfmerge))
        .summary("Merges HyperLogLogs into one.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::INSERTS.union(KeyFlags::ACCESS)),
            KeySpec::rest(KeyFlags::READS, 2),
        ])
        .complexity("O(1) for each key")
        .arguments(&[key("destkey"), key("sourcekey").of_key_spec(1).multiple()]),
    command("pfselftest", 1, SKETCH)
        .handler(Handler::Control(debug::pfselftest))
        .summary("Tests the HyperLogLog implementation.")
        .flags(&[Flags::ADMIN])
        .complexity("N/A")
        .for_system(),
];
