//! The syntax of the time series commands, for `COMMAND DOCS`.

use crate::executor::spec::Argument;

const fn integer(name: &'static str) -> Argument {
    Argument::new(name, "integer")
}

const fn double(name: &'static str) -> Argument {
    Argument::new(name, "double")
}

const fn string(name: &'static str) -> Argument {
    Argument::new(name, "string")
}

const MANY: &[&str] = &["multiple"];
const ANY: &[&str] = &["optional", "multiple"];

const KEY: Argument = Argument::key("key");
const SOURCE: Argument = Argument::key("source");
const DESTINATION: Argument = Argument {
    key_spec_index: Some(1),
    ..Argument::key("destination")
};
const TIMESTAMP: Argument = string("timestamp");
const VALUE: Argument = double("value");
const FROM: Argument = string("from");
const TO: Argument = string("to");
const DURATION: Argument = integer("duration");

const RETENTION: Argument = integer("retention").after("RETENTION").optional();
const ENCODING: Argument = Argument::one_of(
    "encoding",
    &[
        Argument::word("compressed", "COMPRESSED"),
        Argument::word("uncompressed", "UNCOMPRESSED"),
    ],
)
.after("ENCODING")
.optional();
const CHUNK_SIZE: Argument = integer("size").after("CHUNK_SIZE").optional();
const POLICIES: &[Argument] = &[
    Argument::word("block", "BLOCK"),
    Argument::word("first", "FIRST"),
    Argument::word("last", "LAST"),
    Argument::word("min", "MIN"),
    Argument::word("max", "MAX"),
    Argument::word("sum", "SUM"),
];
const POLICY: Argument = Argument::one_of("policy", POLICIES)
    .after("DUPLICATE_POLICY")
    .optional();
const ON_DUPLICATE: Argument = Argument::one_of("override", POLICIES)
    .after("ON_DUPLICATE")
    .optional();
const IGNORE: Argument = Argument::block(
    "ignore",
    &[integer("time-difference"), double("value-difference")],
)
.after("IGNORE")
.optional();
const LABELS: Argument = Argument::block("labels", &[string("label"), string("value")])
    .after("LABELS")
    .flagged(ANY);

const LATEST: Argument = Argument::word("latest", "LATEST").optional();
const BY_TIME: Argument = integer("timestamp").after("FILTER_BY_TS").flagged(ANY);
const BY_VALUE: Argument = Argument::block("values", &[double("min"), double("max")])
    .after("FILTER_BY_VALUE")
    .optional();
const COUNT: Argument = integer("count").after("COUNT").optional();
const AGGREGATION: Argument = Argument::block(
    "aggregation",
    &[
        string("alignment").after("ALIGN").optional(),
        string("aggregators").after("AGGREGATION"),
        DURATION,
        Argument::one_of(
            "position",
            &[
                Argument::word("start", "START"),
                Argument::word("mid", "MID"),
                Argument::word("end", "END"),
            ],
        )
        .after("BUCKETTIMESTAMP")
        .optional(),
        Argument::word("empty", "EMPTY").optional(),
    ],
)
.optional();
/// The first three are no reducers.
const AGGREGATORS: &[Argument] = &[
    Argument::word("first", "FIRST"),
    Argument::word("last", "LAST"),
    Argument::word("twa", "TWA"),
    Argument::word("avg", "AVG"),
    Argument::word("sum", "SUM"),
    Argument::word("min", "MIN"),
    Argument::word("max", "MAX"),
    Argument::word("range", "RANGE"),
    Argument::word("count", "COUNT"),
    Argument::word("countnan", "COUNTNAN"),
    Argument::word("countall", "COUNTALL"),
    Argument::word("std.p", "STD.P"),
    Argument::word("std.s", "STD.S"),
    Argument::word("var.p", "VAR.P"),
    Argument::word("var.s", "VAR.S"),
];
const SHOWN: Argument = Argument::one_of(
    "labels",
    &[
        Argument::word("withlabels", "WITHLABELS"),
        string("label").after("SELECTED_LABELS").flagged(MANY),
    ],
)
.optional();
const MATCHERS: Argument = string("matcher").flagged(MANY);
const FILTER: Argument = MATCHERS.after("FILTER");
const GROUPING: Argument = Argument::block(
    "grouping",
    &[
        string("label").after("GROUPBY"),
        Argument::one_of("reducer", AGGREGATORS.split_at(3).1).after("REDUCE"),
    ],
)
.optional();

pub const ADD: &[Argument] = &[
    KEY,
    TIMESTAMP,
    VALUE,
    RETENTION,
    ENCODING,
    CHUNK_SIZE,
    POLICY,
    ON_DUPLICATE,
    IGNORE,
    LABELS,
];
pub const ALTER: &[Argument] = &[KEY, RETENTION, CHUNK_SIZE, POLICY, IGNORE, LABELS];
pub const CREATE: &[Argument] = &[KEY, RETENTION, ENCODING, CHUNK_SIZE, POLICY, IGNORE, LABELS];
pub const CREATERULE: &[Argument] = &[
    SOURCE,
    DESTINATION,
    Argument::one_of("aggregator", AGGREGATORS).after("AGGREGATION"),
    DURATION,
    integer("alignment").optional(),
];
pub const DEL: &[Argument] = &[KEY, FROM, TO];
pub const DELETERULE: &[Argument] = &[SOURCE, DESTINATION];
pub const GET: &[Argument] = &[KEY, LATEST];
pub const INCRBY: &[Argument] = &[
    KEY,
    double("amount"),
    TIMESTAMP.after("TIMESTAMP").optional(),
    RETENTION,
    ENCODING,
    CHUNK_SIZE,
    POLICY,
    IGNORE,
    LABELS,
];
pub const INFO: &[Argument] = &[KEY, Argument::word("debug", "DEBUG").optional()];
pub const MADD: &[Argument] = &[Argument::block("sample", &[KEY, TIMESTAMP, VALUE]).flagged(MANY)];
pub const MGET: &[Argument] = &[LATEST, SHOWN, FILTER];
pub const MRANGE: &[Argument] = &[
    FROM,
    TO,
    LATEST,
    BY_TIME,
    BY_VALUE,
    SHOWN,
    COUNT,
    AGGREGATION,
    FILTER,
    GROUPING,
];
pub const QUERYINDEX: &[Argument] = &[MATCHERS];
pub const RANGE: &[Argument] = &[KEY, FROM, TO, LATEST, BY_TIME, BY_VALUE, COUNT, AGGREGATION];
