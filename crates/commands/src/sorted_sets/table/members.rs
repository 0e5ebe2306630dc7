//! Command table of single members.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KEYS, KeyFlags, KeySpec, Keys, Plain, Portable,
    block, command, double, integer, one_of, pattern, string, word,
};

use super::{DESTINATION, MOVE, SORTED_SET, SOURCE};
use crate::sorted_sets::{add, members, pop, random, transfer};

const BY_POPPED: &str = "O(log N) for each result, among N members";
const OF_RANK: &[Argument] = &[
    KEY,
    string("member"),
    word("withscore", "WITHSCORE").since("7.2.0").optional(),
];

/// Commands on single members.
pub static MEMBER_COMMANDS: &[CommandSpec] = &[
    command("zadd", -4, SORTED_SET)
        .handler(Handler::Data(add::zadd))
        .summary("Adds members, or changes the scores of existing ones.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .plain(Plain::If(add::has_no_options))
        .portable(Portable::Always)
        .since("1.2.0")
        .complexity("O(log N) for each place, among N")
        .history(&[
            ("2.4.0", "Takes more than one member."),
            ("3.0.2", "Takes `XX`, `NX`, `CH` and `INCR`."),
            ("6.2.0", "Takes `GT` and `LT`."),
        ])
        .arguments(&[
            KEY,
            one_of("condition", &[word("nx", "NX"), word("xx", "XX")])
                .since("3.0.2")
                .optional(),
            one_of("comparison", &[word("gt", "GT"), word("lt", "LT")])
                .since("6.2.0")
                .optional(),
            word("change", "CH").since("3.0.2").optional(),
            word("increment", "INCR").since("3.0.2").optional(),
            block("score_member", &[double("score"), string("member")]).multiple(),
        ]),
    command("zcard", 2, SORTED_SET)
        .handler(Handler::Data(members::zcard))
        .summary("Returns the number of members.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::RO)])
        .portable(Portable::Always)
        .since("1.2.0")
        .arguments(&[KEY]),
    command("zincrby", 4, SORTED_SET)
        .handler(Handler::Data(add::zincrby))
        .summary("Adds to the score of a member; a missing member counts as 0.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::EXCHANGES)])
        .portable(Portable::Always)
        .since("1.2.0")
        .complexity("O(log N) for a sorted set of N members")
        .arguments(&[KEY, integer("increment"), string("member")]),
    command("zmove", -4, MOVE)
        .handler(Handler::Data(transfer::zmove))
        .summary(
            "Moves the members with the lowest or highest scores, or those in a range of scores, to \
             another sorted set.",
        )
        .flags(&[Flags::GROWS])
        .arguments(&[
            SOURCE,
            DESTINATION,
            one_of("selection", &[word("min", "MIN"), word("max", "MAX"),
                block("score-range", &[double("min"), double("max")]).after("BYSCORE")]),
            integer("count").after("COUNT").optional(),
        ]),
    command("zmovemember", -6, MOVE)
        .handler(Handler::Data(transfer::zmovemember))
        .summary("Moves these members to another sorted set, with their scores.")
        .flags(&[Flags::GROWS])
        .arguments(&[
            SOURCE,
            DESTINATION,
            one_of("condition", &[word("nx", "NX"), word("xx", "XX")]).optional(),
            block("members", &[integer("num-members"), string("member").multiple()]).after("MEMBERS"),
        ]),
    command("zmpop", -4, SORTED_SET)
        .handler(Handler::Data(pop::zmpop))
        .summary(
            "Removes and returns the members with the lowest or highest scores of the first sorted \
             set that exists.",
        )
        .flags(&[Flags::WRITE])
        .key_specs(&[KeySpec::counted(KeyFlags::TAKES, 1)])
        .positions(Keys::Found(pop::keys_of_zmpop))
        .since("7.0.0")
        .complexity("O(K + M log N) for K keys, and M of N members")
        .arguments(&[
            integer("numkeys"),
            KEYS,
            one_of("where", &[word("min", "MIN"), word("max", "MAX")]),
            integer("count").after("COUNT").optional(),
        ]),
    command("zmscore", -3, SORTED_SET)
        .handler(Handler::Data(members::zmscore))
        .summary("Returns the scores of several members.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("6.2.0")
        .complexity("O(1) for each member")
        .arguments(&[KEY, string("member").multiple()]),
    command("zpopmax", -2, SORTED_SET)
        .handler(Handler::Data(pop::zpopmax))
        .summary(
            "Removes and returns the members with the highest scores; deletes the key with the \
             last member.",
        )
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .since("5.0.0")
        .complexity(BY_POPPED)
        .arguments(&[KEY, integer("count").optional()]),
    command("zpopmin", -2, SORTED_SET)
        .handler(Handler::Data(pop::zpopmin))
        .summary(
            "Removes and returns the members with the lowest scores; deletes the key with the last \
             member.",
        )
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .portable(Portable::Always)
        .since("5.0.0")
        .complexity(BY_POPPED)
        .arguments(&[KEY, integer("count").optional()]),
    command("zrandmember", -2, SORTED_SET)
        .handler(Handler::Data(random::zrandmember))
        .summary("Returns members chosen at random.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .since("6.2.0")
        .complexity("O(N) for N results")
        .arguments(&[
            KEY,
            block(
                "options",
                &[
                    integer("count"),
                    word("withscores", "WITHSCORES").optional(),
                ],
            )
            .optional(),
        ]),
    command("zrank", -3, SORTED_SET)
        .handler(Handler::Data(members::zrank))
        .summary("Returns the rank of a member, counted from the lowest score.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.0.0")
        .complexity("O(log(N))")
        .history(&[("7.2.0", "New option `WITHSCORE`.")])
        .arguments(OF_RANK),
    command("zrem", -3, SORTED_SET)
        .handler(Handler::Data(members::zrem))
        .summary("Removes members; deletes the key with the last member.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .plain(Plain::Always)
        .portable(Portable::Always)
        .since("1.2.0")
        .complexity("O(log N) for each member, among N")
        .history(&[("2.4.0", "Takes more than one member.")])
        .arguments(&[KEY, string("member").multiple()]),
    command("zrevrank", -3, SORTED_SET)
        .handler(Handler::Data(members::zrevrank))
        .summary("Returns the rank of a member, counted from the highest score.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .since("2.0.0")
        .complexity("O(log(N))")
        .history(&[("7.2.0", "New option `WITHSCORE`.")])
        .arguments(OF_RANK),
    command("zscan", -3, SORTED_SET)
        .handler(Handler::Data(members::zscan))
        .summary("Returns the members and their scores, a few with each call.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .tips(&["nondeterministic_output"])
        .since("2.8.0")
        .complexity("O(COUNT) for each call")
        .arguments(&[
            KEY,
            integer("cursor"),
            pattern("pattern").after("MATCH").optional(),
            integer("count").after("COUNT").optional(),
            word("noscores", "NOSCORES").since("8.0.0").optional(),
        ]),
    command("zscore", 3, SORTED_SET)
        .handler(Handler::Data(members::zscore))
        .summary("Returns the score of a member.")
        .flags(&[Flags::READONLY, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .portable(Portable::Always)
        .since("1.2.0")
        .arguments(&[KEY, string("member")]),
];
