//! Command table of the stream commands that dispose of entries or keep receipts.

use super::table::{DOCS, GROUP, IDS, KEY, REFERENCES, SHRUNK, STREAM, UPDATED};
use super::{idempotence, references, release};
use crate::executor::spec::{Argument, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys};

const COUNTED_IDS: Argument =
    Argument::block("ids", &[Argument::new("numids", "integer"), IDS]).after("IDS");
const EACH_ID: &str = "O(1) for each id";

/// Common properties of these commands.
const WRITE: CommandSpec = CommandSpec {
    flags: Flags::WRITE.union(Flags::FAST),
    keys: Keys::FIRST,
    key_specs: UPDATED,
    ..STREAM
};

/// The stream commands that dispose of entries or keep receipts.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "xackdel",
        arity: -6,
        handler: Handler::Data(references::xackdel),
        key_specs: &[KeySpec::first(
            KeyFlags::RW.union(KeyFlags::UPDATE).union(KeyFlags::DELETE),
        )],
        docs: Docs {
            summary: "Acknowledges entries for a group and removes them, on request only if no other group needs them.",
            since: "8.2.0",
            complexity: EACH_ID,
            arguments: &[KEY, GROUP, REFERENCES, COUNTED_IDS],
            ..DOCS
        },
        ..WRITE
    },
    CommandSpec {
        name: "xcfgset",
        arity: -2,
        handler: Handler::Data(idempotence::xcfgset),
        docs: Docs {
            summary: "Sets for how long, and for how many messages of a producer, a repeated add is recognised.",
            since: "8.6.0",
            arguments: &[
                KEY,
                Argument::new("idmp-duration", "integer")
                    .after("IDMP-DURATION")
                    .optional(),
                Argument::new("idmp-maxsize", "integer")
                    .after("IDMP-MAXSIZE")
                    .optional(),
            ],
            ..DOCS
        },
        ..WRITE
    },
    CommandSpec {
        name: "xdelex",
        arity: -5,
        handler: Handler::Data(references::xdelex),
        key_specs: SHRUNK,
        docs: Docs {
            summary: "Removes entries, on request from the groups too, or only if no group needs them.",
            since: "8.2.0",
            complexity: EACH_ID,
            arguments: &[KEY, REFERENCES, COUNTED_IDS],
            ..DOCS
        },
        ..WRITE
    },
    CommandSpec {
        name: "xidmprecord",
        arity: 5,
        handler: Handler::Data(idempotence::xidmprecord),
        flags: WRITE.flags.union(Flags::DENYOOM),
        docs: Docs {
            summary: "Notes which message of a producer an entry is, for tools that copy streams.",
            since: "8.6.2",
            arguments: &[
                KEY,
                Argument::new("pid", "string"),
                Argument::new("iid", "string"),
                Argument::new("stream-id", "string"),
            ],
            ..DOCS
        },
        ..WRITE
    },
    CommandSpec {
        name: "xnack",
        arity: -7,
        handler: Handler::Data(release::xnack),
        docs: Docs {
            summary: "Gives pending entries back to their group, for any consumer to claim at once.",
            since: "8.8.0",
            complexity: EACH_ID,
            arguments: &[
                KEY,
                GROUP,
                Argument::one_of(
                    "mode",
                    &[
                        Argument::word("silent", "SILENT"),
                        Argument::word("fail", "FAIL"),
                        Argument::word("fatal", "FATAL"),
                    ],
                ),
                COUNTED_IDS,
                Argument::new("count", "integer")
                    .after("RETRYCOUNT")
                    .optional(),
                Argument::word("force", "FORCE").optional(),
            ],
            ..DOCS
        },
        ..WRITE
    },
];
