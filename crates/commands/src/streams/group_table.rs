//! Command table of `XGROUP` and `XINFO`.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command, container,
    integer, one_of, string, word,
};

use super::table::STREAM;
use super::{group, info};

const GROUP: Argument = string("groupname");
const CONSUMER: Argument = string("consumername");
const ID: Argument = one_of("id", &[string("id"), word("new_id", "$")]);
const ENTRIES_READ: Argument = integer("entries_read").after("ENTRIESREAD").optional();

/// `XGROUP` and `XINFO`.
pub static COMMANDS: &[CommandSpec] = &[
    container("xgroup", STREAM)
        .summary("Creates and removes consumer groups and their consumers.")
        .subcommands(GROUP_COMMANDS),
    container("xinfo", STREAM)
        .summary("Describes streams, consumer groups and their consumers.")
        .subcommands(INFO_COMMANDS),
];

static GROUP_COMMANDS: &[CommandSpec] = &[
    command("xgroup|create", -5, STREAM)
        .handler(Handler::Data(group::create))
        .summary("Creates a consumer group that reads the entries after an id.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::at(KeyFlags::INSERTS, 2)])
        .history(&[("7.0.0", "Takes the number of entries already read.")])
        .arguments(&[
            KEY,
            GROUP,
            ID,
            word("mkstream", "MKSTREAM").optional(),
            ENTRIES_READ,
        ]),
    command("xgroup|createconsumer", 5, STREAM)
        .handler(Handler::Data(group::createconsumer))
        .summary("Creates a consumer in a group.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::at(KeyFlags::INSERTS, 2)])
        .since("6.2.0")
        .arguments(&[KEY, GROUP, CONSUMER]),
    command("xgroup|delconsumer", 5, STREAM)
        .handler(Handler::Data(group::delconsumer))
        .summary("Removes a consumer with its pending entries.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::at(KeyFlags::DELETES, 2)])
        .arguments(&[KEY, GROUP, CONSUMER]),
    command("xgroup|destroy", 4, STREAM)
        .handler(Handler::Data(group::destroy))
        .summary("Removes a group.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::at(KeyFlags::DELETES, 2)])
        .complexity("O(N) for N pending entries")
        .arguments(&[KEY, GROUP]),
    command("xgroup|help", 2, STREAM)
        .describing_server()
        .handler(Handler::Control(group::show_help))
        .summary("Explains the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("xgroup|setid", -5, STREAM)
        .handler(Handler::Data(group::setid))
        .summary("Lets a group continue after another id.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::at(KeyFlags::UPDATES, 2)])
        .history(&[("7.0.0", "Takes the number of entries already read.")])
        .arguments(&[KEY, GROUP, ID, ENTRIES_READ]),
];

static INFO_COMMANDS: &[CommandSpec] = &[
    command("xinfo|consumers", 4, STREAM)
        .handler(Handler::Data(info::consumers))
        .summary("Lists the consumers of a group.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)])
        .tips(&["nondeterministic_output"])
        .arguments(&[KEY, GROUP]),
    command("xinfo|groups", 3, STREAM)
        .handler(Handler::Data(info::groups))
        .summary("Lists the groups of a stream.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)])
        .history(&[(
            "7.0.0",
            "Returns how many entries a group has read, and how many it has not.",
        )])
        .arguments(&[KEY]),
    command("xinfo|help", 2, STREAM)
        .describing_server()
        .handler(Handler::Control(info::show_help))
        .summary("Explains the subcommands.")
        .flags(&[Flags::ANYTIME]),
    command("xinfo|stream", -3, STREAM)
        .handler(Handler::Data(info::show_stream))
        .summary("Describes a stream.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::at(KeyFlags::READS, 2)])
        .history(&[
            ("6.0.0", "Knows `FULL`."),
            (
                "7.0.0",
                "Returns the number of entries added, the highest deleted id, the first id, and \
                 the progress of groups.",
            ),
        ])
        .arguments(&[KEY, block("full", &[COUNT]).after("FULL").optional()]),
];

const COUNT: Argument = integer("count").after("COUNT").optional();
