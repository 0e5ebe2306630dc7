//! Command table of Bloom filters.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, command, double,
    integer, one_of, word,
};
use coterie_executor::{Call, CommandResult};
use coterie_sketches::bloom::{Settings, commands};
use coterie_types::command::{self, Outcome};

use super::{BY_CHUNK, CAPACITY, CHUNK, CURSOR, EXPANSION, ITEM, ITEMS, NOCREATE};
use crate::host::run;

const BY_ITEM: &str = "O(K) for each item, K being the number of hash functions of all sub-filters";
const BY_FILTERS: &str = "O(N), N being the number of sub-filters";
const NONSCALING: Argument = word("nonscaling", "NONSCALING").optional();
const PROPERTY: Argument = one_of(
    "property",
    &[
        word("capacity", "CAPACITY"),
        word("size", "SIZE"),
        word("filters", "FILTERS"),
        word("items", "ITEMS"),
        word("expansion", "EXPANSION"),
    ],
);

/// The settings are loaded on demand, since only a new filter needs them.
fn run_with_settings(
    call: &mut Call<'_, '_>,
    handler: fn(&mut command::Call<'_, '_>, &dyn Fn() -> Settings) -> Outcome,
) -> CommandResult {
    let node = call.node;
    let settings = || {
        let config = node.config.load();
        Settings {
            error_rate: config.bf_error_rate,
            capacity: config.bf_initial_size,
            expansion: config.bf_expansion_factor,
        }
    };
    run(call, |call| handler(call, &settings))
}

/// Common properties of these commands.
const BLOOM: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::BLOOM])
    .group("bf")
    .since("8.0.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("bf.add", 3, BLOOM)
        .handler(Handler::Data(|call| run_with_settings(call, commands::add)))
        .summary("Adds an item to a Bloom filter, which is created if it is missing.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEM]),
    command("bf.card", 2, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::card)))
        .summary("Returns how many items a Bloom filter has taken as new.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_FILTERS)
        .arguments(&[KEY]),
    command("bf.debug", 2, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::debug)))
        .summary("Describes each sub-filter of a Bloom filter.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_FILTERS)
        .arguments(&[KEY]),
    command("bf.exists", 3, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::exists)))
        .summary("Returns whether a Bloom filter may have an item.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEM]),
    command("bf.info", -2, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::info)))
        .summary("Returns the parameters and totals of a Bloom filter.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_FILTERS)
        .arguments(&[KEY, PROPERTY.optional()]),
    command("bf.insert", -4, BLOOM)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::insert)
        }))
        .summary("Adds items to a Bloom filter, with parameters for its creation.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ITEM)
        .arguments(&[
            KEY,
            CAPACITY,
            double("error").after("ERROR").optional(),
            EXPANSION,
            NOCREATE,
            NONSCALING,
            ITEMS.after("ITEMS"),
        ]),
    command("bf.loadchunk", 4, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::loadchunk)))
        .summary("Restores a chunk that BF.SCANDUMP has returned.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_CHUNK)
        .arguments(&[KEY, CURSOR, CHUNK]),
    command("bf.madd", -3, BLOOM)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::madd)
        }))
        .summary("Adds items to a Bloom filter, which is created if it is missing.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("bf.mexists", -3, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::mexists)))
        .summary("Returns for each item whether a Bloom filter may have it.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("bf.reserve", -4, BLOOM)
        .handler(Handler::Data(|call| {
            run_with_settings(call, commands::reserve)
        }))
        .summary("Creates an empty Bloom filter.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[
            KEY,
            double("error_rate"),
            integer("capacity"),
            EXPANSION,
            NONSCALING,
        ]),
    command("bf.scandump", 3, BLOOM)
        .handler(Handler::Data(|call| run(call, commands::scandump)))
        .summary("Returns the next chunk of a Bloom filter.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_CHUNK)
        .arguments(&[KEY, CURSOR]),
];
