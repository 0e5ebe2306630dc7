//! Command table of the stream commands, except `XGROUP` and `XINFO`.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Find, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Keys,
    block, command, integer, one_of, string, unix_time, word,
};
use coterie_feeds::redis_replication::dialect;

use super::{add, claim, deliver, entries, pending, read, trim};

pub(super) const GROUP: Argument = string("group");
const CONSUMER: Argument = string("consumer");
const ID: Argument = string("id");
pub(super) const IDS: Argument = ID.multiple();
const START: Argument = string("start");
const END: Argument = string("end");
const COUNT: Argument = integer("count").after("COUNT").optional();
const MAX_COUNT: Argument = integer("maxcount")
    .after("MAXCOUNT")
    .since("8.10.0")
    .optional();
const MAX_SIZE: Argument = integer("maxsize")
    .after("MAXSIZE")
    .since("8.10.0")
    .optional();
const MIN_IDLE: Argument = string("min-idle-time");
const JUST_ID: Argument = word("justid", "JUSTID").optional();
const BLOCK: Argument = integer("milliseconds").after("BLOCK").optional();
const STREAMS: Argument = block("streams", &[KEYS, IDS]).after("STREAMS");
pub(super) const REFERENCES: Argument = one_of(
    "condition",
    &[
        word("keepref", "KEEPREF"),
        word("delref", "DELREF"),
        word("acked", "ACKED"),
    ],
)
.optional();
const PRODUCER: Argument = string("pid");
const SENDER: Argument = one_of(
    "idmp",
    &[
        PRODUCER.after("IDMPAUTO"),
        block("idmp", &[PRODUCER, string("iid")]).after("IDMP"),
    ],
);
const TRIM: Argument = block(
    "trim",
    &[
        one_of(
            "strategy",
            &[
                word("maxlen", "MAXLEN"),
                word("minid", "MINID").since("6.2.0"),
            ],
        ),
        one_of(
            "operator",
            &[word("equal", "="), word("approximately", "~")],
        )
        .optional(),
        string("threshold"),
        integer("count").after("LIMIT").since("6.2.0").optional(),
    ],
);

/// Specification of the keys after `STREAMS`, which are followed by the same number of ids.
const fn behind_streams(from: isize) -> KeySpec {
    KeySpec {
        find: Find::Range {
            last: -1,
            step: 1,
            limit: 2,
        },
        ..KeySpec::first(KeyFlags::READS).behind("STREAMS", from)
    }
}

/// Common properties of the stream commands.
pub(super) const STREAM: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::STREAM])
    .group("stream")
    .since("5.0.0");

/// The stream commands, except `XGROUP` and `XINFO`.
pub static COMMANDS: &[CommandSpec] = &[
    command("xack", -4, STREAM)
        .handler(Handler::Data(pending::xack))
        .summary(
            "Acknowledges entries that were delivered to a group; returns how many were pending.",
        )
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .complexity("O(log N) for each id, among N pending entries")
        .arguments(&[KEY, GROUP, IDS]),
    command(dialect::XADD, -5, CommandSpec::NEW)
        .handler(Handler::Data(add::xadd_of_source))
        .summary("Applies an XADD of a source, which may have both IDMP and an id.")
        .flags(&[Flags::GROWS, Flags::NOSCRIPT, Flags::INTERNAL])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .group("stream")
        .since("8.12.0")
        .arguments(&[KEY, string("argument").multiple()]),
    command("xadd", -5, STREAM)
        .handler(Handler::Data(add::xadd))
        .summary("Adds an entry and returns its id; creates the stream if it is missing.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES).noted("Trimming also deletes.")])
        .tips(&["nondeterministic_output"])
        .complexity("O(1), and O(N) to trim N entries")
        .history(&[
            ("6.2.0", "Knows `NOMKSTREAM`, `MINID` and `LIMIT`."),
            (
                "7.0.0",
                "Takes an id `<ms>-*`, of which only the time is given.",
            ),
        ])
        .arguments(&[
            KEY,
            word("nomkstream", "NOMKSTREAM").since("6.2.0").optional(),
            REFERENCES.since("8.2.0"),
            SENDER.since("8.6.0").optional(),
            TRIM.optional(),
            one_of("id_or_auto", &[word("auto_id", "*"), ID]),
            block("field_value", &[string("field"), string("value")]).multiple(),
        ]),
    command("xautoclaim", -6, STREAM)
        .handler(Handler::Data(claim::xautoclaim))
        .summary("Transfers entries that have been pending for too long to another consumer.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES.union(KeyFlags::CLAIMS))])
        .tips(&["nondeterministic_output"])
        .since("6.2.0")
        .complexity("O(COUNT)")
        .history(&[(
            "7.0.0",
            "Returns the ids of deleted entries, and removes them from the pending ones.",
        )])
        .arguments(&[KEY, GROUP, CONSUMER, MIN_IDLE, START, COUNT, JUST_ID]),
    command("xclaim", -6, STREAM)
        .handler(Handler::Data(claim::xclaim))
        .summary("Transfers the pending entries with these ids to another consumer.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES.union(KeyFlags::CLAIMS))])
        .tips(&["nondeterministic_output"])
        .complexity("O(log N) for each id, among N pending entries")
        .arguments(&[
            KEY,
            GROUP,
            CONSUMER,
            MIN_IDLE,
            IDS,
            integer("ms").after("IDLE").optional(),
            unix_time("unix-time-milliseconds").after("TIME").optional(),
            integer("count").after("RETRYCOUNT").optional(),
            word("force", "FORCE").optional(),
            JUST_ID,
            ID.after("LASTID").optional(),
        ]),
    command("xdel", -3, STREAM)
        .handler(Handler::Data(entries::xdel))
        .summary("Deletes entries and returns how many existed.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .complexity("O(log N) for each id, among N entries")
        .arguments(&[KEY, IDS]),
    command("xlen", 2, STREAM)
        .handler(Handler::Data(entries::xlen))
        .summary("Returns the number of entries.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .arguments(&[KEY]),
    command("xpending", -3, STREAM)
        .handler(Handler::Data(pending::xpending))
        .summary(
            "Summarizes or lists the entries that were delivered to a group but not acknowledged.",
        )
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .complexity("O(N) for N entries or consumers that it examines")
        .history(&[("6.2.0", "Takes `IDLE` and exclusive ranges.")])
        .arguments(&[
            KEY,
            GROUP,
            block(
                "filters",
                &[
                    integer("min-idle-time")
                        .after("IDLE")
                        .since("6.2.0")
                        .optional(),
                    START,
                    END,
                    integer("count"),
                    CONSUMER.optional(),
                ],
            )
            .optional(),
        ]),
    command("xrange", -4, STREAM)
        .handler(Handler::Data(entries::xrange))
        .summary("Returns the entries between two ids.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N + M) for M of N entries")
        .history(&[("6.2.0", "Takes exclusive ranges.")])
        .arguments(&[KEY, START, END, COUNT]),
    command("xread", -4, STREAM)
        .handler(Handler::Data(read::xread))
        .summary("Returns the entries of streams after these ids; can wait for new ones.")
        .flags(&[Flags::READONLY, Flags::BLOCKING])
        .key_specs(&[behind_streams(1)])
        .positions(Keys::Found(read::keys))
        .complexity("O(log N + M) for M of N entries, in each stream")
        .arguments(&[COUNT, MAX_COUNT, MAX_SIZE, BLOCK, STREAMS]),
    command("xreadgroup", -7, STREAM)
        .handler(Handler::Data(deliver::xreadgroup))
        .summary(
            "Delivers new entries to a consumer of a group, or its pending ones again; can wait \
             for new ones.",
        )
        .flags(&[Flags::WRITE, Flags::BLOCKING])
        .key_specs(&[behind_streams(4)])
        .positions(Keys::Found(read::keys))
        .complexity("O(log N + M) for M of N entries, in each stream")
        .arguments(&[
            block("group_consumer", &[GROUP, CONSUMER]).after("GROUP"),
            COUNT,
            MAX_COUNT,
            MAX_SIZE,
            BLOCK,
            integer("min-idle-time")
                .after("CLAIM")
                .since("8.4.0")
                .optional(),
            word("noack", "NOACK").optional(),
            STREAMS,
        ]),
    command("xrevrange", -4, STREAM)
        .handler(Handler::Data(entries::xrevrange))
        .summary("Returns the entries between two ids, the last first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .complexity("O(log N + M) for M of N entries")
        .history(&[("6.2.0", "Takes exclusive ranges.")])
        .arguments(&[KEY, END, START, COUNT]),
    command("xsetid", -3, STREAM)
        .handler(Handler::Data(entries::xsetid))
        .summary(
            "Sets the last id, which the ids of new entries must exceed. For tools that copy \
             streams.",
        )
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .history(&[(
            "7.0.0",
            "Takes the number of entries added and the highest deleted id.",
        )])
        .arguments(&[
            KEY,
            string("last-id"),
            integer("entries_added")
                .after("ENTRIESADDED")
                .since("7.0.0")
                .optional(),
            string("max_deleted_entry_id")
                .after("MAXDELETEDID")
                .since("7.0.0")
                .optional(),
        ]),
    command("xtrim", -4, STREAM)
        .handler(Handler::Data(trim::xtrim))
        .summary("Deletes the oldest entries, down to a length or up to an id; returns how many.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .tips(&["nondeterministic_output"])
        .complexity("O(N) for N removed entries")
        .history(&[("6.2.0", "Knows `MINID` and `LIMIT`.")])
        .arguments(&[KEY, TRIM, REFERENCES.since("8.2.0")]),
];
