//! The syntax of the time series commands, for `COMMAND DOCS`.

use coterie_executor::spec::{
    Argument, KEY, KEYS, block, double, integer, key, one_of, string, word,
};

const SOURCE: Argument = key("source");
const DESTINATION: Argument = key("destination").of_key_spec(1);
const TIMESTAMP: Argument = string("timestamp");
const VALUE: Argument = double("value");
const FROM: Argument = string("from");
const TO: Argument = string("to");
const DURATION: Argument = integer("duration");

const RETENTION: Argument = integer("retention").after("RETENTION").optional();
const ENCODING: Argument = one_of(
    "encoding",
    &[
        word("compressed", "COMPRESSED"),
        word("uncompressed", "UNCOMPRESSED"),
    ],
)
.after("ENCODING")
.optional();
const CHUNK_SIZE: Argument = integer("size").after("CHUNK_SIZE").optional();
const POLICIES: &[Argument] = &[
    word("block", "BLOCK"),
    word("first", "FIRST"),
    word("last", "LAST"),
    word("min", "MIN"),
    word("max", "MAX"),
    word("sum", "SUM"),
];
const POLICY: Argument = one_of("policy", POLICIES)
    .after("DUPLICATE_POLICY")
    .optional();
const ON_DUPLICATE: Argument = one_of("override", POLICIES)
    .after("ON_DUPLICATE")
    .optional();
const IGNORE: Argument = block(
    "ignore",
    &[integer("time-difference"), double("value-difference")],
)
.after("IGNORE")
.optional();
const LABELS: Argument = block("labels", &[string("label"), string("value")])
    .after("LABELS")
    .zero_or_more();

const LATEST: Argument = word("latest", "LATEST").optional();
const BY_TIME: Argument = integer("timestamp").after("FILTER_BY_TS").zero_or_more();
const BY_VALUE: Argument = block("values", &[double("min"), double("max")])
    .after("FILTER_BY_VALUE")
    .optional();
const COUNT: Argument = integer("count").after("COUNT").optional();
const ALIGN: Argument = string("alignment").after("ALIGN").optional();
const LIST: Argument = string("aggregators").after("AGGREGATION");
const POSITION: Argument = one_of(
    "position",
    &[
        word("start", "START"),
        word("mid", "MID"),
        word("end", "END"),
    ],
)
.after("BUCKETTIMESTAMP")
.optional();
const EMPTY: Argument = word("empty", "EMPTY").optional();
const AGGREGATION: Argument =
    block("aggregation", &[ALIGN, LIST, DURATION, POSITION, EMPTY]).optional();
/// The first three are no reducers.
const AGGREGATORS: &[Argument] = &[
    word("first", "FIRST"),
    word("last", "LAST"),
    word("twa", "TWA"),
    word("avg", "AVG"),
    word("sum", "SUM"),
    word("min", "MIN"),
    word("max", "MAX"),
    word("range", "RANGE"),
    word("count", "COUNT"),
    word("countnan", "COUNTNAN"),
    word("countall", "COUNTALL"),
    word("std.p", "STD.P"),
    word("std.s", "STD.S"),
    word("var.p", "VAR.P"),
    word("var.s", "VAR.S"),
];
const SHOWN: Argument = one_of(
    "labels",
    &[
        word("withlabels", "WITHLABELS"),
        string("label").after("SELECTED_LABELS").multiple(),
    ],
)
.optional();
const MATCHERS: Argument = string("matcher").multiple();
const FILTER: Argument = MATCHERS.after("FILTER");
const GROUPING: Argument = block(
    "grouping",
    &[
        string("label").after("GROUPBY"),
        one_of("reducer", AGGREGATORS.split_at(3).1).after("REDUCE"),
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
    one_of("aggregator", AGGREGATORS).after("AGGREGATION"),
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
pub const INFO: &[Argument] = &[KEY, word("debug", "DEBUG").optional()];
pub const MADD: &[Argument] = &[block("sample", &[KEY, TIMESTAMP, VALUE]).multiple()];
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
    word("excludeempty", "EXCLUDEEMPTY")
        .optional()
        .since("8.10.0"),
    FILTER,
    GROUPING,
];
pub const NRANGE: &[Argument] = &[
    integer("numkeys"),
    KEYS,
    FROM,
    TO,
    LATEST,
    BY_TIME,
    BY_VALUE,
    COUNT,
    block(
        "aggregation",
        &[ALIGN, LIST.multiple(), DURATION, POSITION, EMPTY],
    )
    .optional(),
];
pub const QUERYINDEX: &[Argument] = &[MATCHERS];
pub const QUERYLABELS: &[Argument] = &[
    one_of(
        "subject",
        &[word("labels", "LABELS"), string("label").after("VALUES")],
    ),
    MATCHERS.after("FILTER").optional(),
];
pub const RANGE: &[Argument] = &[KEY, FROM, TO, LATEST, BY_TIME, BY_VALUE, COUNT, AGGREGATION];
pub const READ: &[Argument] = &[
    KEY,
    TIMESTAMP,
    block("block", &[integer("milliseconds"), integer("min-count")])
        .after("BLOCK")
        .optional(),
    integer("max-count").after("MAX_COUNT").optional(),
];
