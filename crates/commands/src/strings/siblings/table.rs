//! Command table of the commands on siblings.

use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, Plain, command, string,
};

use crate::strings::conditional_table::EXPIRATION;
use crate::strings::table::{STRING, VALUE};

const CONTEXT: Argument = string("context");

/// Common properties of the commands on concurrent values.
const SIBLINGS: CommandSpec = STRING
    .flags(&[Flags::FAST])
    .since("8.8.0")
    .complexity("O(N), N being the number of concurrent values");

/// The commands on siblings.
pub static COMMANDS: &[CommandSpec] = &[
    command("siblings.del", 3, SIBLINGS)
        .handler(Handler::Data(super::del))
        .summary("Deletes the concurrent values of a string that a context covers.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::DELETES)])
        .plain(Plain::Always)
        .arguments(&[KEY, CONTEXT]),
    command("siblings.get", 2, SIBLINGS)
        .handler(Handler::Data(super::get))
        .summary("Returns a causal context and all concurrent values of a string, newest first.")
        .flags(&[Flags::READONLY])
        .keys(&[KeySpec::first(KeyFlags::READS)])
        .arguments(&[KEY]),
    command("siblings.set", -4, SIBLINGS)
        .handler(Handler::Data(super::set))
        .summary(
            "Replaces the concurrent values of a string that a context covers, and keeps all \
             others.",
        )
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        // A repetition only adds an equal sibling.
        .plain(Plain::Always)
        .arguments(&[KEY, CONTEXT, VALUE, EXPIRATION]),
];
