//! Command table of Bloom filters.

use coterie_sketches::bloom::{Settings, commands};
use coterie_types::command::{self, Outcome};

use super::{
    BY_CHUNK, CAPACITY, CHUNK, CONSTANT, CREATES, CURSOR, EXPANSION, Family, GROWS, ITEM, ITEMS,
    KEY, NOCREATE, READS, READS_FAST, double, integer,
};
use crate::executor::spec::{Argument, Categories, CommandSpec, Handler};
use crate::executor::{Call, CommandResult};
use crate::modules::host::run;

const FAMILY: Family = Family {
    categories: Categories::BLOOM,
    group: "bf",
};
const BY_ITEM: &str = "O(K) for each item, K being the number of hash functions of all sub-filters";
const BY_FILTERS: &str = "O(N), N being the number of sub-filters";
const NONSCALING: Argument = Argument::word("nonscaling", "NONSCALING").optional();
const PROPERTY: Argument = Argument::one_of(
    "property",
    &[
        Argument::word("capacity", "CAPACITY"),
        Argument::word("size", "SIZE"),
        Argument::word("filters", "FILTERS"),
        Argument::word("items", "ITEMS"),
        Argument::word("expansion", "EXPANSION"),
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

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "bf.add",
        arity: 3,
        handler: Handler::Data(|call| run_with_settings(call, commands::add)),
        ..FAMILY.command(
            GROWS,
            "Adds an item to a Bloom filter, which is created if it is missing.",
            BY_ITEM,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "bf.card",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::card)),
        ..FAMILY.command(
            READS_FAST,
            "Returns how many items a Bloom filter has taken as new.",
            BY_FILTERS,
            &[KEY],
        )
    },
    CommandSpec {
        name: "bf.debug",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::debug)),
        ..FAMILY.command(
            READS,
            "Describes each sub-filter of a Bloom filter.",
            BY_FILTERS,
            &[KEY],
        )
    },
    CommandSpec {
        name: "bf.exists",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::exists)),
        ..FAMILY.command(
            READS,
            "Returns whether a Bloom filter may have an item.",
            BY_ITEM,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "bf.info",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::info)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the parameters and totals of a Bloom filter.",
            BY_FILTERS,
            &[KEY, PROPERTY.optional()],
        )
    },
    CommandSpec {
        name: "bf.insert",
        arity: -4,
        handler: Handler::Data(|call| run_with_settings(call, commands::insert)),
        ..FAMILY.command(
            GROWS,
            "Adds items to a Bloom filter, with parameters for its creation.",
            BY_ITEM,
            &[
                KEY,
                CAPACITY,
                double("error").after("ERROR").optional(),
                EXPANSION,
                NOCREATE,
                NONSCALING,
                ITEMS.after("ITEMS"),
            ],
        )
    },
    CommandSpec {
        name: "bf.loadchunk",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::loadchunk)),
        ..FAMILY.command(
            GROWS,
            "Restores a chunk that BF.SCANDUMP has returned.",
            BY_CHUNK,
            &[KEY, CURSOR, CHUNK],
        )
    },
    CommandSpec {
        name: "bf.madd",
        arity: -3,
        handler: Handler::Data(|call| run_with_settings(call, commands::madd)),
        ..FAMILY.command(
            GROWS,
            "Adds items to a Bloom filter, which is created if it is missing.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "bf.mexists",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::mexists)),
        ..FAMILY.command(
            READS,
            "Returns for each item whether a Bloom filter may have it.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "bf.reserve",
        arity: -4,
        handler: Handler::Data(|call| run_with_settings(call, commands::reserve)),
        ..FAMILY.command(
            CREATES,
            "Creates an empty Bloom filter.",
            CONSTANT,
            &[
                KEY,
                double("error_rate"),
                integer("capacity"),
                EXPANSION,
                NONSCALING,
            ],
        )
    },
    CommandSpec {
        name: "bf.scandump",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::scandump)),
        ..FAMILY.command(
            READS,
            "Returns the next chunk of a Bloom filter.",
            BY_CHUNK,
            &[KEY, CURSOR],
        )
    },
];
