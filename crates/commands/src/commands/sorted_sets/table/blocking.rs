//! Command table of the sorted set commands that can wait.

use super::members::TAKEN_FLAGS;
use super::{DOCS, SORTED_SET};
use crate::commands::sorted_sets::blocking;
use crate::executor::spec::{Argument, CommandSpec, Docs, Flags, Handler, KeySpec, Keys};

const TIMEOUT: Argument = Argument::new("timeout", "double");

/// Common properties of `BZPOPMIN` and `BZPOPMAX`.
const ONE: CommandSpec = CommandSpec {
    arity: -3,
    flags: Flags::WRITE.union(Flags::BLOCKING).union(Flags::FAST),
    keys: Keys::Range {
        first: 1,
        last: -2,
        step: 1,
    },
    key_specs: &[KeySpec::range(TAKEN_FLAGS, 1, -2, 1)],
    ..SORTED_SET
};

const ONE_DOCS: Docs = Docs {
    since: "5.0.0",
    complexity: "O(log(N)) with N being the number of elements in the sorted set.",
    history: &[("6.0.0", "The timeout may have a fraction.")],
    arguments: &[Argument::key("key").flagged(&["multiple"]), TIMEOUT],
    ..DOCS
};

/// Sorted set commands that can wait.
pub static BLOCKING_COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "bzmpop",
        arity: -5,
        handler: Handler::Data(blocking::bzmpop),
        flags: Flags::WRITE
            .union(Flags::BLOCKING)
            .union(Flags::MOVABLEKEYS),
        keys: Keys::Found(blocking::keys_of_bzmpop),
        key_specs: &[KeySpec::counted(TAKEN_FLAGS, 2)],
        docs: Docs {
            summary: "Removes and returns the members with the lowest or highest scores of the first sorted set that exists; waits if there is none.",
            since: "7.0.0",
            complexity: "O(K) + O(M*log(N)) where K is the number of provided keys, N being the number of elements in the sorted set, and M being the number of elements popped.",
            arguments: &[
                TIMEOUT,
                Argument::new("numkeys", "integer"),
                Argument::key("key").flagged(&["multiple"]),
                Argument::one_of(
                    "where",
                    &[Argument::word("min", "MIN"), Argument::word("max", "MAX")],
                ),
                Argument::new("count", "integer").after("COUNT").optional(),
            ],
            ..DOCS
        },
        ..SORTED_SET
    },
    CommandSpec {
        name: "bzpopmax",
        handler: Handler::Data(blocking::bzpopmax),
        docs: Docs {
            summary: "Removes and returns the member with the highest score of the first sorted set that exists; waits if there is none.",
            ..ONE_DOCS
        },
        ..ONE
    },
    CommandSpec {
        name: "bzpopmin",
        handler: Handler::Data(blocking::bzpopmin),
        docs: Docs {
            summary: "Removes and returns the member with the lowest score of the first sorted set that exists; waits if there is none.",
            ..ONE_DOCS
        },
        ..ONE
    },
];
