//! Command table of time series.

mod arguments;
pub mod blocking;

use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, KeyFlags, KeySpec, Keys, Locks, Parts, Positions,
    command,
};
use coterie_indexes::labels;
use coterie_series::query::Kind;
use coterie_series::{SeriesType, commands};
use coterie_types::DataType;

use crate::host::{run, run_on_keys};

pub static TYPES: &[&dyn DataType] = &[&SeriesType];

const PER_LABEL: &str = "O(N), N being the number of labels";
const PER_RULE: &str = "O(N), N being the number of compaction rules";
const PER_SAMPLE: &str = "O(N), N being the number of samples concerned";
const PER_SERIES: &str = "O(N), N being the number of series with a required label";

/// Common properties of the time series commands.
///
/// Most of Redis' key specifications name no kind of access, which lets a user who may only read a series delete its
/// samples. Those here name it.
const SERIES: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::TIMESERIES])
    .group("timeseries")
    .since("8.0.0");

/// A command that links two series, or unlinks them.
const LINK: CommandSpec = SERIES
    .flags(&[Flags::WRITE, Flags::FAST])
    .keys(&[
        KeySpec::first(KeyFlags::EXCHANGES),
        KeySpec::at(KeyFlags::UPDATES, 2),
    ])
    .complexity(PER_RULE);

/// A command that joins the ranges of several series.
const JOIN: CommandSpec = SERIES
    .flags(&[Flags::READONLY])
    .key_specs(&[KeySpec::counted(KeyFlags::READS, 1)])
    .positions(Keys::Found(|request| Positions::counted(request, 1)))
    .since("8.10.0")
    .complexity("O(N + K * R) for N samples concerned, K keys and R rows")
    .arguments(arguments::NRANGE);

pub static COMMANDS: &[CommandSpec] = &[
    command("ts.add", -4, SERIES)
        .handler(Handler::Data(|call| run(call, commands::add)))
        .summary("Adds a sample to a time series, which it creates if necessary.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .complexity(PER_RULE)
        .arguments(arguments::ADD),
    command("ts.alter", -2, SERIES)
        .handler(Handler::Data(|call| run(call, commands::alter)))
        .summary("Changes the options or labels of a time series.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(PER_LABEL)
        .arguments(arguments::ALTER),
    command("ts.create", -2, SERIES)
        .handler(Handler::Data(|call| run(call, commands::create)))
        .summary("Creates a time series.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::INSERTS)])
        .complexity(PER_LABEL)
        .arguments(arguments::CREATE),
    command("ts.createrule", -5, LINK)
        .handler(Handler::Data(|call| {
            run_on_keys(call, commands::createrule)
        }))
        .summary("Creates a rule that aggregates new samples into another time series.")
        .arguments(arguments::CREATERULE),
    command("ts.decrby", -3, SERIES)
        .handler(Handler::Data(|call| run(call, commands::decrby)))
        .summary("Adds a sample that is lower than the last one by an amount.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(PER_RULE)
        .arguments(arguments::INCRBY),
    command("ts.del", 4, SERIES)
        .handler(Handler::Data(|call| run(call, commands::del)))
        .summary("Deletes the samples between two timestamps.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .complexity(PER_SAMPLE)
        .arguments(arguments::DEL),
    command("ts.deleterule", 3, LINK)
        .handler(Handler::Data(|call| {
            run_on_keys(call, commands::deleterule)
        }))
        .summary("Deletes a compaction rule.")
        .arguments(arguments::DELETERULE),
    command("ts.get", -2, SERIES)
        .handler(Handler::Data(|call| run(call, commands::get)))
        .summary("Returns the last sample of a time series.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(arguments::GET),
    command("ts.incrby", -3, SERIES)
        .handler(Handler::Data(|call| run(call, commands::incrby)))
        .summary("Adds a sample that is higher than the last one by an amount.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity(PER_RULE)
        .arguments(arguments::INCRBY),
    command("ts.info", -2, SERIES)
        .handler(Handler::Data(|call| run(call, commands::info)))
        .summary("Returns the size, options, labels and rules of a time series.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(PER_RULE)
        .arguments(arguments::INFO),
    command("ts.madd", -4, SERIES)
        .handler(Handler::Data(|call| run_on_keys(call, commands::madd)))
        .summary("Adds samples to existing time series.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::range(KeyFlags::INSERTS, 1, -1, 3)])
        .parts(Parts::Values)
        .complexity(PER_SAMPLE)
        .arguments(arguments::MADD),
    command("ts.mget", -3, SERIES)
        .handler(Handler::Deferred(|call| labels::query(call, Kind::Get)))
        .summary("Returns the last sample of each time series whose labels match.")
        .flags(&[Flags::READONLY])
        .locks(Locks::All)
        .complexity(PER_SERIES)
        .arguments(arguments::MGET),
    command("ts.mrange", -4, SERIES)
        .handler(Handler::Deferred(|call| labels::query(call, Kind::Range)))
        .summary("Returns a range of each time series whose labels match.")
        .flags(&[Flags::READONLY])
        .locks(Locks::All)
        .complexity(PER_SAMPLE)
        .arguments(arguments::MRANGE),
    command("ts.mrevrange", -4, SERIES)
        .handler(Handler::Deferred(|call| {
            labels::query(call, Kind::ReverseRange)
        }))
        .summary("Returns a range of each time series whose labels match, newest first.")
        .flags(&[Flags::READONLY])
        .locks(Locks::All)
        .complexity(PER_SAMPLE)
        .arguments(arguments::MRANGE),
    command("ts.nrange", -5, JOIN)
        .handler(Handler::Data(|call| run_on_keys(call, commands::nrange)))
        .summary("Returns a range of several time series, with one row for each timestamp."),
    command("ts.nrevrange", -5, JOIN)
        .handler(Handler::Data(|call| run_on_keys(call, commands::nrevrange)))
        .summary("Returns a range of several time series, with one row for each timestamp, newest first."),
    command("ts.queryindex", -2, SERIES)
        .handler(Handler::Deferred(|call| labels::query(call, Kind::Keys)))
        .summary("Returns the keys of the time series whose labels match.")
        .flags(&[Flags::READONLY])
        .locks(Locks::All)
        .complexity(PER_SERIES)
        .arguments(arguments::QUERYINDEX),
    command("ts.querylabels", -2, SERIES)
        .handler(Handler::Deferred(|call| labels::query(call, Kind::Labels)))
        .summary("Returns the labels of time series, or the values of one label.")
        .flags(&[Flags::READONLY])
        .locks(Locks::All)
        .since("8.10.0")
        .complexity("O(N), N being the number of series with a required label, or of all series")
        .arguments(arguments::QUERYLABELS),
    command("ts.range", -4, SERIES)
        .handler(Handler::Data(|call| run(call, commands::range)))
        .summary("Returns or aggregates the samples between two timestamps.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(PER_SAMPLE)
        .arguments(arguments::RANGE),
    command("ts.read", -3, SERIES)
        .handler(Handler::Data(blocking::read))
        .summary("Returns the samples from a timestamp on; can wait for new ones.")
        .flags(&[Flags::READONLY, Flags::BLOCKING])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .at_timeout(commands::Tail::without_block)
        .since("8.10.0")
        .complexity(PER_SAMPLE)
        .arguments(arguments::READ),
    command("ts.revrange", -4, SERIES)
        .handler(Handler::Data(|call| run(call, commands::revrange)))
        .summary("Returns or aggregates the samples between two timestamps, newest first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity(PER_SAMPLE)
        .arguments(arguments::RANGE),
];
