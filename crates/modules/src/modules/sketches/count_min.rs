//! Command table of count-min sketches.

use coterie_sketches::count_min::commands;

use super::{
    CONSTANT, COUNTS, CREATES, DESTINATION, Family, INCREMENTS, ITEMS, KEY, MERGES, READS,
    READS_FAST, SOURCES, double, integer,
};
use crate::executor::spec::{Categories, CommandSpec, Handler};
use crate::modules::host::{run, run_on_keys};

const FAMILY: Family = Family {
    categories: Categories::CMS,
    group: "cms",
};
const BY_ITEM: &str = "O(D) for each item, D being the depth";

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "cms.incrby",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::incrby)),
        ..FAMILY.command(
            COUNTS,
            "Raises the counts of items in a count-min sketch.",
            BY_ITEM,
            &[KEY, INCREMENTS],
        )
    },
    CommandSpec {
        name: "cms.info",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::info)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the dimensions and the total of a count-min sketch.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "cms.initbydim",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::initbydim)),
        ..FAMILY.command(
            CREATES,
            "Creates a count-min sketch with a width and a depth.",
            CONSTANT,
            &[KEY, integer("width"), integer("depth")],
        )
    },
    CommandSpec {
        name: "cms.initbyprob",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::initbyprob)),
        ..FAMILY.command(
            CREATES,
            "Creates a count-min sketch for an error and the probability of exceeding it.",
            CONSTANT,
            &[KEY, double("error"), double("probability")],
        )
    },
    CommandSpec {
        name: "cms.merge",
        arity: -4,
        handler: Handler::Data(|call| run_on_keys(call, commands::merge)),
        ..FAMILY.command(
            MERGES,
            "Sets a count-min sketch to the weighted sum of others.",
            "O(N), N being the number of counters in all sources",
            &[
                DESTINATION,
                integer("numkeys"),
                SOURCES,
                integer("weight")
                    .after("WEIGHTS")
                    .flagged(&["optional", "multiple"]),
            ],
        )
    },
    CommandSpec {
        name: "cms.query",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::query)),
        ..FAMILY.command(
            READS,
            "Estimates the counts of items in a count-min sketch.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
];
