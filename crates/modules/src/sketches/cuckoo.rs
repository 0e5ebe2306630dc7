//! Command table of cuckoo filters.

use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, command, integer,
};
use coterie_executor::{Call, CommandResult};
use coterie_sketches::cuckoo::{Settings, commands};
use coterie_types::command::{self, Outcome};

use super::{BY_CHUNK, CAPACITY, CHUNK, CURSOR, EXPANSION, ITEM, ITEMS, NOCREATE};
use crate::host::run;

const BY_ITEM: &str = "O(N) for each item, N being the number of sub-filters";
const BY_ADDITION: &str =
    "O(N+M) for each item, N being the number of sub-filters and M the limit on iterations";

fn run_with_settings(
    call: &mut Call<'_, '_>,
    handler: fn(&mut command::Call<'_, '_>, Settings) -> Outcome,
) -> CommandResult {
    let config = call.node.config.load();
    let settings = Settings {
        capacity: config.cf_initial_size,
        bucket_size: config.cf_bucket_size,
        max_iterations: config.cf_max_iterations,
        expansion: config.cf_expansion_factor,
        max_tables: config.cf_max_expansions,
    };
    run(call, |call| handler(call, settings))
}

/// Common properties of these commands.
const CUCKOO: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::CUCKOO])
    .group("cf")
    .since("8.0.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("cf.add", 3, CUCKOO)
        .handler(Handler::Data(|call| run_with_settings(call, commands::add)))
        .summary("Adds an item to a cuckoo filter, which is created if it is missing.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ADDITION)
        .arguments(&[KEY, ITEM]),
    command("cf.addnx", 3, CUCKOO)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::addnx)
        }))
        .summary("Adds an item to a cuckoo filter, unless that may have it already.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ADDITION)
        .arguments(&[KEY, ITEM]),
    command("cf.compact", 2, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::compact)))
        .summary("Moves the items of a cuckoo filter into fewer sub-filters.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity("O(N*M), N being the size of the filter and M the number of sub-filters")
        .arguments(&[KEY]),
    command("cf.count", 3, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::count)))
        .summary("Estimates how often a cuckoo filter has an item.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEM]),
    command("cf.debug", 2, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::debug)))
        .summary("Describes a cuckoo filter in one line.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("cf.del", 3, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::del)))
        .summary("Removes one occurrence of an item from a cuckoo filter.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEM]),
    command("cf.exists", 3, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::exists)))
        .summary("Returns whether a cuckoo filter may have an item.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEM]),
    command("cf.info", 2, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::info)))
        .summary("Returns the parameters and totals of a cuckoo filter.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("cf.insert", -4, CUCKOO)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::insert)
        }))
        .summary("Adds items to a cuckoo filter, with a capacity for its creation.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ADDITION)
        .arguments(&[KEY, CAPACITY, NOCREATE, ITEMS.after("ITEMS")]),
    command("cf.insertnx", -4, CUCKOO)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::insertnx)
        }))
        .summary("Adds the items that a cuckoo filter certainly lacks.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ADDITION)
        .arguments(&[KEY, CAPACITY, NOCREATE, ITEMS.after("ITEMS")]),
    command("cf.loadchunk", 4, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::loadchunk)))
        .summary("Restores a chunk that CF.SCANDUMP has returned.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_CHUNK)
        .arguments(&[KEY, CURSOR, CHUNK]),
    command("cf.mexists", -3, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::mexists)))
        .summary("Returns for each item whether a cuckoo filter may have it.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("cf.reserve", -3, CUCKOO)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::reserve)
        }))
        .summary("Creates an empty cuckoo filter.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[
            KEY,
            integer("capacity"),
            integer("bucketsize").after("BUCKETSIZE").optional(),
            integer("maxiterations").after("MAXITERATIONS").optional(),
            EXPANSION,
        ]),
    command("cf.scandump", 3, CUCKOO)
        .handler(Handler::Data(|call| run(call, commands::scandump)))
        .summary("Returns the next chunk of a cuckoo filter.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CHUNK)
        .arguments(&[KEY, CURSOR]),
];
