//! Command table of top-k lists.

use coterie_sketches::top_k::commands;

use super::{
    CONSTANT, COUNTS, CREATES, Family, INCREMENTS, ITEMS, KEY, READS, READS_FAST, double, integer,
};
use crate::executor::spec::{Argument, Categories, CommandSpec, Handler};
use crate::modules::host::run;

const FAMILY: Family = Family {
    categories: Categories::TOPK,
    group: "topk",
};
const BY_ITEM: &str = "O(K+D) for each item, D being the depth";
const PARAMETERS: Argument = Argument::block(
    "parameters",
    &[integer("width"), integer("depth"), double("decay")],
);

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "topk.add",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::add)),
        ..FAMILY.command(
            COUNTS,
            "Counts items in a top-k list, and returns those that they expel.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "topk.count",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::count)),
        ..FAMILY.command(
            READS,
            "Estimates the counts of items in a top-k list.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "topk.incrby",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::incrby)),
        ..FAMILY.command(
            COUNTS,
            "Raises the counts of items in a top-k list, and returns those that they expel.",
            "O(K+D*N) for each item, D being the depth and N the increment",
            &[KEY, INCREMENTS],
        )
    },
    CommandSpec {
        name: "topk.info",
        arity: 2,
        handler: Handler::Data(|call| run(call, commands::info)),
        ..FAMILY.command(
            READS_FAST,
            "Returns the parameters of a top-k list.",
            CONSTANT,
            &[KEY],
        )
    },
    CommandSpec {
        name: "topk.list",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::list)),
        ..FAMILY.command(
            READS,
            "Returns the items of a top-k list, the most frequent first.",
            "O(K log(K))",
            &[KEY, Argument::word("withcount", "WITHCOUNT").optional()],
        )
    },
    CommandSpec {
        name: "topk.query",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::query)),
        ..FAMILY.command(
            READS,
            "Returns for each item whether it is in a top-k list.",
            BY_ITEM,
            &[KEY, ITEMS],
        )
    },
    CommandSpec {
        name: "topk.reserve",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::reserve)),
        ..FAMILY.command(
            CREATES,
            "Creates an empty top-k list.",
            CONSTANT,
            &[KEY, integer("topk"), PARAMETERS.optional()],
        )
    },
];
