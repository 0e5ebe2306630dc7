//! Command table of the commands on siblings.

use crate::commands::strings::conditional_table::EXPIRATION;
use crate::commands::strings::table::{
    DOCS, GROW_FAST, KEY, READ_FAST, READS, STRING, VALUE, WRITE_FAST,
};
use crate::executor::spec::{Argument, CommandSpec, Docs, Handler, KeyFlags, KeySpec, Plain};

const CONTEXT: Argument = Argument::new("context", "string");
const SIBLINGS: Docs = Docs {
    since: "8.8.0",
    complexity: "O(N), N being the number of concurrent values",
    ..DOCS
};

/// The commands on siblings.
pub static COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "siblings.del",
        arity: 3,
        handler: Handler::Data(super::del),
        flags: WRITE_FAST,
        key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::DELETE))],
        plain: Plain::Always,
        docs: Docs {
            summary: "Deletes the concurrent values of a string that a context covers.",
            arguments: &[KEY, CONTEXT],
            ..SIBLINGS
        },
        ..STRING
    },
    CommandSpec {
        name: "siblings.get",
        arity: 2,
        handler: Handler::Data(super::get),
        flags: READ_FAST,
        key_specs: &[KeySpec::first(READS)],
        docs: Docs {
            summary: "Returns a causal context and all concurrent values of a string, newest first.",
            arguments: &[KEY],
            ..SIBLINGS
        },
        ..STRING
    },
    CommandSpec {
        name: "siblings.set",
        arity: -4,
        handler: Handler::Data(super::set),
        flags: GROW_FAST,
        key_specs: &[KeySpec::first(KeyFlags::RW.union(KeyFlags::UPDATE))],
        // A repetition only adds an equal sibling.
        plain: Plain::Always,
        docs: Docs {
            summary: "Replaces the concurrent values of a string that a context covers, and keeps all others.",
            arguments: &[KEY, CONTEXT, VALUE, EXPIRATION],
            ..SIBLINGS
        },
        ..STRING
    },
];
