//! Command table of ranges of members.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Portable, block, command,
    double, integer, key, one_of, string, word,
};

use super::SORTED_SET;
use crate::sorted_sets::{range, span};

const LIMIT: Argument = block("offset_count", &[integer("offset"), integer("count")])
    .after("LIMIT")
    .optional();

const WITH_SCORES: Argument = word("withscores", "WITHSCORES").optional();
const MUST_EXIST: Argument = word("xx", "XX").since("9.2.0").optional();

const BY_RETURNED: &str = "O(log N + M) for M of N members";
const BY_RETURNED_OR_LIMIT: &str = "O(log N + M) for M of N members";
const BY_REMOVED: &str = "O(M log N) for M of N members";

/// Commands on ranges of members.
pub static RANGE_COMMANDS: &[CommandSpec] = &[
    command("zcount", 4, SORTED_SET)
        .handler(Handler::Data(span::zcount))
        .summary("Counts the members in a range of scores.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .since("2.0.0")
        .complexity("O(log N) for a sorted set of N members")
        .arguments(&[KEY, double("min"), double("max")]),
    command("zlexcount", 4, SORTED_SET)
        .handler(Handler::Data(span::zlexcount))
        .summary("Counts the members between two members, if all scores are equal.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.8.9")
        .complexity("O(log N) for a sorted set of N members")
        .arguments(&[KEY, string("min"), string("max")]),
    command("zrange", -4, SORTED_SET)
        .handler(Handler::Data(range::zrange))
        .summary("Returns the members in a range, in order.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .since("1.2.0")
        .complexity(BY_RETURNED)
        .history(&[("6.2.0", "Takes `REV`, `BYSCORE`, `BYLEX` and `LIMIT`.")])
        .arguments(&[
            KEY,
            string("start"),
            string("stop"),
            one_of(
                "sortby",
                &[word("byscore", "BYSCORE"), word("bylex", "BYLEX")],
            )
            .since("6.2.0")
            .optional(),
            word("rev", "REV").since("6.2.0").optional(),
            block("offset_count", &[integer("offset"), integer("count")])
                .after("LIMIT")
                .since("6.2.0")
                .optional(),
            WITH_SCORES,
            MUST_EXIST,
        ]),
    command("zrangebylex", -4, SORTED_SET)
        .handler(Handler::Data(range::zrangebylex))
        .summary("Returns the members between two members, if all scores are equal.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.8.9")
        .complexity(BY_RETURNED_OR_LIMIT)
        .deprecated("6.2.0", "`ZRANGE` with the `BYLEX` argument")
        .arguments(&[KEY, string("min"), string("max"), LIMIT, MUST_EXIST]),
    command("zrangebyscore", -4, SORTED_SET)
        .handler(Handler::Data(range::zrangebyscore))
        .summary("Returns the members in a range of scores, the lowest first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .since("1.0.5")
        .complexity(BY_RETURNED_OR_LIMIT)
        .deprecated("6.2.0", "`ZRANGE` with the `BYSCORE` argument")
        .history(&[("2.0.0", "Takes `WITHSCORES`.")])
        .arguments(&[
            KEY,
            double("min"),
            double("max"),
            word("withscores", "WITHSCORES").since("2.0.0").optional(),
            LIMIT,
            MUST_EXIST,
        ]),
    command("zrangestore", -5, SORTED_SET)
        .handler(Handler::Data(range::zrangestore))
        .summary("Stores the members in a range as a new sorted set.")
        .flags(&[Flags::GROWS])
        .keys(&[
            KeySpec::first(KeyFlags::REPLACES),
            KeySpec::at(KeyFlags::READS, 2),
        ])
        .since("6.2.0")
        .complexity("O(log N + M log M) for M of N members")
        .arguments(&[
            key("dst"),
            key("src").of_key_spec(1),
            string("min"),
            string("max"),
            one_of(
                "sortby",
                &[word("byscore", "BYSCORE"), word("bylex", "BYLEX")],
            )
            .optional(),
            word("rev", "REV").optional(),
            LIMIT,
        ]),
    command("zremrangebylex", 4, SORTED_SET)
        .handler(Handler::Data(span::zremrangebylex))
        .summary("Removes the members between two members, if all scores are equal.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .since("2.8.9")
        .complexity(BY_REMOVED)
        .arguments(&[KEY, string("min"), string("max")]),
    command("zremrangebyrank", 4, SORTED_SET)
        .handler(Handler::Data(span::zremrangebyrank))
        .summary("Removes the members in a range of ranks.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .since("2.0.0")
        .complexity(BY_REMOVED)
        .arguments(&[KEY, integer("start"), integer("stop")]),
    command("zremrangebyscore", 4, SORTED_SET)
        .handler(Handler::Data(span::zremrangebyscore))
        .summary("Removes the members in a range of scores.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .portable(Portable::Always)
        .since("1.2.0")
        .complexity(BY_REMOVED)
        .arguments(&[KEY, double("min"), double("max")]),
    command("zrevrange", -4, SORTED_SET)
        .handler(Handler::Data(range::zrevrange))
        .summary("Returns the members in a range of ranks, the last first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("1.2.0")
        .complexity(BY_RETURNED)
        .deprecated("6.2.0", "`ZRANGE` with the `REV` argument")
        .arguments(&[
            KEY,
            integer("start"),
            integer("stop"),
            WITH_SCORES,
            MUST_EXIST,
        ]),
    command("zrevrangebylex", -4, SORTED_SET)
        .handler(Handler::Data(range::zrevrangebylex))
        .summary(
            "Returns the members between two members, the last first, if all scores are equal.",
        )
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.8.9")
        .complexity(BY_RETURNED_OR_LIMIT)
        .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")
        .arguments(&[KEY, string("max"), string("min"), LIMIT, MUST_EXIST]),
    command("zrevrangebyscore", -4, SORTED_SET)
        .handler(Handler::Data(range::zrevrangebyscore))
        .summary("Returns the members in a range of scores, the highest first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.2.0")
        .complexity(BY_RETURNED_OR_LIMIT)
        .deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")
        .history(&[("2.1.6", "Both ends may be left out of the range.")])
        .arguments(&[
            KEY,
            double("max"),
            double("min"),
            WITH_SCORES,
            LIMIT,
            MUST_EXIST,
        ]),
];
