//! Command table of the stream commands that dispose of entries or keep receipts.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command, integer, one_of,
    string, word,
};

use super::table::{GROUP, IDS, REFERENCES, STREAM};
use super::{idempotence, references, release};

const COUNTED_IDS: Argument = block("ids", &[integer("numids"), IDS]).after("IDS");
const EACH_ID: &str = "O(1) for each id";

/// The stream commands that dispose of entries or keep receipts.
pub static COMMANDS: &[CommandSpec] = &[
    command("xackdel", -6, STREAM)
        .handler(Handler::Data(references::xackdel))
        .summary(
            "Acknowledges entries for a group and removes them, on request only if no other group \
             needs them.",
        )
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES.union(KeyFlags::DELETE))])
        .since("8.2.0")
        .complexity(EACH_ID)
        .arguments(&[KEY, GROUP, REFERENCES, COUNTED_IDS]),
    command("xcfgset", -2, STREAM)
        .handler(Handler::Data(idempotence::xcfgset))
        .summary(
            "Sets for how long, and for how many messages of a producer, a repeated add is \
             recognised.",
        )
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .since("8.6.0")
        .arguments(&[
            KEY,
            integer("idmp-duration").after("IDMP-DURATION").optional(),
            integer("idmp-maxsize").after("IDMP-MAXSIZE").optional(),
        ]),
    command("xdelex", -5, STREAM)
        .handler(Handler::Data(references::xdelex))
        .summary("Removes entries, on request from the groups too, or only if no group needs them.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .since("8.2.0")
        .complexity(EACH_ID)
        .arguments(&[KEY, REFERENCES, COUNTED_IDS]),
    command("xidmprecord", 5, STREAM)
        .handler(Handler::Data(idempotence::xidmprecord))
        .summary("Notes which message of a producer an entry is, for tools that copy streams.")
        .flags(&[Flags::GROWS, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .since("8.6.2")
        .arguments(&[KEY, string("pid"), string("iid"), string("stream-id")]),
    command("xnack", -7, STREAM)
        .handler(Handler::Data(release::xnack))
        .summary("Gives pending entries back to their group, for any consumer to claim at once.")
        .flags(&[Flags::WRITE, Flags::FAST])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .since("8.8.0")
        .complexity(EACH_ID)
        .arguments(&[
            KEY,
            GROUP,
            one_of(
                "mode",
                &[
                    word("silent", "SILENT"),
                    word("fail", "FAIL"),
                    word("fatal", "FATAL"),
                ],
            ),
            COUNTED_IDS,
            integer("count").after("RETRYCOUNT").optional(),
            word("force", "FORCE").optional(),
        ]),
];
