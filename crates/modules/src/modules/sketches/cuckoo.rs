//! Command table of cuckoo filters.

use coterie_sketches::cuckoo::{Settings, commands};
use coterie_types::command::{self, Outcome};

use super::{
    BY_CHUNK, CAPACITY, CHUNK, CONSTANT, CREATES, CURSOR, EXPANSION, Family, GROWS, ITEM, ITEMS,
    KEY, NOCREATE, READS, READS_FAST, SHRINKS, integer,
};
use crate::executor::spec::{Categories, CommandSpec, Handler};
use crate::executor::{Call, CommandResult};
use crate::modules::host::run;

const FAMILY: Family = Family {
    categories: Categories::CUCKOO,
    group: "cf",
};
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

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "cf.add",
        arity: 3,
        handler: Handler::Data(|call| run_with_settings(call, commands::add)),
        ..FAMILY.command(
            GROWS,
            "Adds an item to a cuckoo filter, which is created if it is missing.",
            BY_ADDITION,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "cf.addnx",
        arity: 3,
        handler: Handler::Data(|call| run_with_settings(call, commands::addnx)),
        ..FAMILY.command(
            GROWS,
            "Adds an item to a cuckoo filter, unless that may have it already.",
            BY_ADDITION,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "cf.compact",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::compact)),
        ..FAMILY.command(
            SHRINKS,
            "Moves the items of a cuckoo filter into fewer sub-filters.",
            "O(N*M), N being the size of the filter and M the number of sub-filters",
            &[KEY],
        )
    },
    CommandSpec {
        name: "cf.count",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::count)),
        ..FAMILY.command(
            READS,
            "Estimates how often a cuckoo filter has an item.",
            BY_ITEM,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "cf.debug",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::debug)),
        ..FAMILY.command(
            READS,
            "Describes a cuckoo filter in one line.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "cf.del",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::del)),
        ..FAMILY.command(
            SHRINKS,
            "Removes one occurrence of an item from a cuckoo filter.",
            BY_ITEM,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "cf.exists",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::exists)),
        ..FAMILY.command(
            READS,
            "Returns whether a cuckoo filter may have an item.",
            BY_ITEM,
            &[KEY, ITEM],
        )
    },
    CommandSpec {
        name: "cf.info",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::info)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the parameters and totals of a cuckoo filter.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "cf.insert",
        arity: -4,
        handler: Handler::Data(|call| run_with_settings(call, commands::insert)),
        ..FAMILY.command(
            GROWS,
            "Adds items to a cuckoo filter, with a capacity for its creation.",
            BY_ADDITION,
            &[KEY, CAPACITY, NOCREATE, ITEMS.after("ITEMS")],
        )
    },
    CommandSpec {
        name: "cf.insertnx",
        arity: -4,
        handler: Handler::Data(|call| run_with_settings(call, commands::insertnx)),
        ..FAMILY.command(
            GROWS,
            "Adds the items that a cuckoo filter certainly lacks.",
            BY_ADDITION,
            &[KEY, CAPACITY, NOCREATE, ITEMS.after("ITEMS")],
        )
    },
    CommandSpec {
        name: "cf.loadchunk",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::loadchunk)),
        ..FAMILY.command(
            GROWS,
            "Restores a chunk that CF.SCANDUMP has returned.",
            BY_CHUNK,
            &[KEY, CURSOR, CHUNK],
        )
    },
    CommandSpec {
        name: "cf.mexists",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::mexists)),
        ..FAMILY.command(
            READS,
            "Returns for each item whether a cuckoo filter may have it.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "cf.reserve",
        arity: -3,
        handler: Handler::Data(|call| run_with_settings(call, commands::reserve)),
        ..FAMILY.command(
            CREATES,
            "Creates an empty cuckoo filter.",
            CONSTANT,
            &[
                KEY,
                integer("capacity"),
                integer("bucketsize").after("BUCKETSIZE").optional(),
                integer("maxiterations").after("MAXITERATIONS").optional(),
                EXPANSION,
            ],
        )
    },
    CommandSpec {
        name: "cf.scandump",
        arity: 3,
        handler: Handler::Data(|call| run(call, commands::scandump)),
        ..FAMILY.command(
            READS,
            "Returns the next chunk of a cuckoo filter.",
            BY_CHUNK,
            &[KEY, CURSOR],
        )
    },
];
