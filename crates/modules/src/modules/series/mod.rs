//! Command table of time series.

mod arguments;

use coterie_indexes::indexes::labels;
use coterie_series::query::Kind;
use coterie_series::{SeriesType, commands};
use coterie_types::DataType;

use super::host::{run, run_on_keys};
use crate::executor::spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks, Parts,
};

pub static TYPES: &[&dyn DataType] = &[&SeriesType];

// Most of Redis' key specifications name no kind of access, which lets a user who may only read a series delete its samples.
const READ: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const INSERT: KeyFlags = KeyFlags::RW.union(KeyFlags::INSERT);
const UPDATE: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);

const QUERIES: CommandSpec = CommandSpec {
    flags: Flags::READONLY,
    categories: Categories::TIMESERIES,
    locks: Locks::All,
    ..CommandSpec::NEW
};
const READS: CommandSpec = CommandSpec {
    keys: Keys::FIRST,
    key_specs: &[KeySpec::first(READ)],
    locks: Locks::Keys,
    ..QUERIES
};
const GROWS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::DENYOOM),
    key_specs: &[KeySpec::first(INSERT)],
    ..READS
};
const LINKS: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::FAST),
    keys: Keys::Range {
        first: 1,
        last: 2,
        step: 1,
    },
    key_specs: &[
        KeySpec::first(UPDATE.union(KeyFlags::ACCESS)),
        KeySpec::range(UPDATE, 2, 0, 1),
    ],
    ..READS
};

const PER_LABEL: &str = "O(N), N being the number of labels";
const PER_RULE: &str = "O(N), N being the number of compaction rules";
const PER_SAMPLE: &str = "O(N), N being the number of samples concerned";
const PER_SERIES: &str = "O(N), N being the number of series with a required label";

const fn docs(
    summary: &'static str,
    complexity: &'static str,
    arguments: &'static [Argument],
) -> Docs {
    Docs {
        summary,
        since: "8.0.0",
        group: "timeseries",
        complexity,
        arguments,
        ..Docs::NEW
    }
}

pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "ts.add",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::add)),
        docs: docs(
            "Adds a sample to a time series, which it creates if necessary.",
            PER_RULE,
            arguments::ADD,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.alter",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::alter)),
        key_specs: &[KeySpec::first(UPDATE)],
        docs: docs(
            "Changes the options or labels of a time series.",
            PER_LABEL,
            arguments::ALTER,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.create",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::create)),
        flags: GROWS.flags.union(Flags::FAST),
        docs: docs("Creates a time series.", PER_LABEL, arguments::CREATE),
        ..GROWS
    },
    CommandSpec {
        name: "ts.createrule",
        arity: -5,
        handler: Handler::Data(|call| run_on_keys(call, commands::createrule)),
        docs: docs(
            "Creates a rule that aggregates new samples into another time series.",
            PER_RULE,
            arguments::CREATERULE,
        ),
        ..LINKS
    },
    CommandSpec {
        name: "ts.decrby",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::decrby)),
        key_specs: &[KeySpec::first(UPDATE)],
        docs: docs(
            "Adds a sample that is lower than the last one by an amount.",
            PER_RULE,
            arguments::INCRBY,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.del",
        arity: 4,
        handler: Handler::Data(|call| run(call, commands::del)),
        flags: Flags::WRITE,
        key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::DELETE))],
        docs: docs(
            "Deletes the samples between two timestamps.",
            PER_SAMPLE,
            arguments::DEL,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.deleterule",
        arity: 3,
        handler: Handler::Data(|call| run_on_keys(call, commands::deleterule)),
        docs: docs(
            "Deletes a compaction rule.",
            PER_RULE,
            arguments::DELETERULE,
        ),
        ..LINKS
    },
    CommandSpec {
        name: "ts.get",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::get)),
        flags: Flags::READONLY.union(Flags::FAST),
        docs: docs(
            "Returns the last sample of a time series.",
            "O(1)",
            arguments::GET,
        ),
        ..READS
    },
    CommandSpec {
        name: "ts.incrby",
        arity: -3,
        handler: Handler::Data(|call| run(call, commands::incrby)),
        key_specs: &[KeySpec::first(UPDATE)],
        docs: docs(
            "Adds a sample that is higher than the last one by an amount.",
            PER_RULE,
            arguments::INCRBY,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.info",
        arity: -2,
        handler: Handler::Data(|call| run(call, commands::info)),
        flags: Flags::READONLY.union(Flags::FAST),
        docs: docs(
            "Returns the size, options, labels and rules of a time series.",
            PER_RULE,
            arguments::INFO,
        ),
        ..READS
    },
    CommandSpec {
        name: "ts.madd",
        arity: -4,
        handler: Handler::Data(|call| run_on_keys(call, commands::madd)),
        keys: Keys::Range {
            first: 1,
            last: -1,
            step: 3,
        },
        key_specs: &[KeySpec::range(INSERT, 1, -1, 3)],
        parts: Parts::Values,
        docs: docs(
            "Adds samples to existing time series.",
            PER_SAMPLE,
            arguments::MADD,
        ),
        ..GROWS
    },
    CommandSpec {
        name: "ts.mget",
        arity: -3,
        handler: Handler::Deferred(|call| labels::query(call, Kind::Get)),
        docs: docs(
            "Returns the last sample of each time series whose labels match.",
            PER_SERIES,
            arguments::MGET,
        ),
        ..QUERIES
    },
    CommandSpec {
        name: "ts.mrange",
        arity: -4,
        handler: Handler::Deferred(|call| labels::query(call, Kind::Range)),
        docs: docs(
            "Returns a range of each time series whose labels match.",
            PER_SAMPLE,
            arguments::MRANGE,
        ),
        ..QUERIES
    },
    CommandSpec {
        name: "ts.mrevrange",
        arity: -4,
        handler: Handler::Deferred(|call| labels::query(call, Kind::ReverseRange)),
        docs: docs(
            "Returns a range of each time series whose labels match, newest first.",
            PER_SAMPLE,
            arguments::MRANGE,
        ),
        ..QUERIES
    },
    CommandSpec {
        name: "ts.queryindex",
        arity: -2,
        handler: Handler::Deferred(|call| labels::query(call, Kind::Keys)),
        docs: docs(
            "Returns the keys of the time series whose labels match.",
            PER_SERIES,
            arguments::QUERYINDEX,
        ),
        ..QUERIES
    },
    CommandSpec {
        name: "ts.range",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::range)),
        docs: docs(
            "Returns or aggregates the samples between two timestamps.",
            PER_SAMPLE,
            arguments::RANGE,
        ),
        ..READS
    },
    CommandSpec {
        name: "ts.revrange",
        arity: -4,
        handler: Handler::Data(|call| run(call, commands::revrange)),
        docs: docs(
            "Returns or aggregates the samples between two timestamps, newest first.",
            PER_SAMPLE,
            arguments::RANGE,
        ),
        ..READS
    },
];
