//! Command table of count-min sketches.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Keys, Positions,
    command, double, integer,
};
use coterie_executor::{Call, CommandResult};
use coterie_protocol::internal::Capability;
use coterie_sketches::count_min::commands::{self, IsNewer};
use coterie_types::command::{self, Outcome};

use super::{DESTINATION, INCREMENTS, ITEMS, SOURCES};
use crate::host::{run, run_on_keys};

const BY_ITEM: &str = "O(D) for each item, D being the depth";
const CELL_SIZE: Argument = integer("bytes")
    .after("CELL_SIZE")
    .since("8.12.0")
    .optional();

/// Common properties of these commands.
const COUNT_MIN: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::CMS])
    .group("cms")
    .since("8.0.0");

fn run_with_version(
    call: &mut Call<'_, '_>,
    handler: fn(&mut command::Call<'_, '_>, IsNewer<'_>) -> Outcome,
) -> CommandResult {
    let node = call.node;
    let is_newer = || node.config.load().redis_version.is_at_least(8, 12);
    run(call, |it| handler(it, &is_newer))
}

fn create(call: &mut Call<'_, '_>, handler: command::Handler) -> CommandResult {
    let has_cell_size = call.request.len() == 6;
    if has_cell_size {
        call.node.require(Capability::NewerRedis)?;
    }
    run(call, handler)
}

pub static COMMANDS: &[CommandSpec] = &[
    command("cms.incrby", -4, COUNT_MIN)
        .handler(Handler::Data(|call| {
            run_with_version(call, commands::incrby)
        }))
        .summary("Adds to the counts of items in a count-min sketch.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, INCREMENTS]),
    command("cms.info", 2, COUNT_MIN)
        .handler(Handler::Data(|call| run_with_version(call, commands::info)))
        .summary("Returns the dimensions and the total of a count-min sketch.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("cms.initbydim", -4, COUNT_MIN)
        .handler(Handler::Data(|call| create(call, commands::initbydim)))
        .summary("Creates a count-min sketch with a width and a depth.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, integer("width"), integer("depth"), CELL_SIZE]),
    command("cms.initbyprob", -4, COUNT_MIN)
        .handler(Handler::Data(|call| create(call, commands::initbyprob)))
        .summary("Creates a count-min sketch for an error and the probability of exceeding it.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[KEY, double("error"), double("probability"), CELL_SIZE]),
    command("cms.merge", -4, COUNT_MIN)
        .handler(Handler::Data(|call| run_on_keys(call, commands::merge)))
        .summary("Sets a count-min sketch to the weighted sum of others.")
        .flags(&[Flags::GROWS])
        .key_specs(&[
            KeySpec::first(KeyFlags::UPDATES),
            KeySpec::counted(KeyFlags::READS, 2),
        ])
        .positions(Keys::Found(|request| {
            Positions::counted(request, 2).after(1)
        }))
        .complexity("O(N), N being the number of counters in all sources")
        .arguments(&[
            DESTINATION,
            integer("numkeys"),
            SOURCES,
            integer("weight").after("WEIGHTS").zero_or_more(),
        ]),
    command("coterie.checkedcmsincrby", -4, CommandSpec::NEW)
        .handler(Handler::Data(|call| run(call, commands::checked_incrby)))
        .summary("Applies a CMS.INCRBY of a source from Redis 8.12 on.")
        .flags(&[Flags::GROWS, Flags::NOSCRIPT, Flags::INTERNAL])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .group("cms")
        .since("8.12.0")
        .complexity(BY_ITEM)
        .arguments(&[KEY, INCREMENTS]),
    command("cms.query", -3, COUNT_MIN)
        .handler(Handler::Data(|call| run(call, commands::query)))
        .summary("Estimates the counts of items in a count-min sketch.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(BY_ITEM)
        .arguments(&[KEY, ITEMS]),
];
