//! Command table of top-k lists.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command,
    double, integer, word,
};
use coterie_sketches::top_k::commands;

use super::{INCREMENTS, ITEMS};
use crate::host::run;

const BY_ITEM: &str = "O(K+D) for each item, D being the depth";
const PARAMETERS: Argument = block(
    "parameters",
    &[integer("width"), integer("depth"), double("decay")],
);

/// Common properties of these commands.
const TOP_K: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::TOPK])
    .group("topk")
    .since("8.0.0");

pub static COMMANDS: &[CommandSpec] = &[
    command("topk.add", -3, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::add)))
        .summary("Counts items in a top-k list, and returns those that they expel.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("topk.count", -3, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::count)))
        .summary("Estimates the counts of items in a top-k list.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("topk.incrby", -4, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::incrby)))
        .summary("Raises the counts of items in a top-k list, and returns those that they expel.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity("O(K+D*N) for each item, D being the depth and N the increment")
        .arguments(&[KEY, INCREMENTS]),
    command("topk.info", 2, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::info)))
        .summary("Returns the parameters of a top-k list.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("topk.list", -2, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::list)))
        .summary("Returns the items of a top-k list, the most frequent first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(K log(K))")
        .arguments(&[KEY, word("withcount", "WITHCOUNT").optional()]),
    command("topk.query", -3, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::query)))
        .summary("Returns for each item whether it is in a top-k list.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
    command("topk.reserve", -3, TOP_K)
        .handler(Handler::Data(|call| run(call, commands::reserve)))
        .summary("Creates an empty top-k list.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, integer("topk"), PARAMETERS.optional()]),
];
