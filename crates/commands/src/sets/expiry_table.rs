//! Command table of the expiry of set members.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command,
    integer, one_of, string, word,
};

use super::expiry;
use crate::expiry::arguments::{
    CONDITION, EXPIRATION, MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS,
};

const MEMBERS: Argument = block(
    "members",
    &[integer("nummembers"), string("member").multiple()],
)
.after("MEMBERS");

/// Common properties of the commands on the expiry of members.
const SET: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::FAST])
    .categories(&[Categories::SET])
    .group("set")
    .since("8.12.0")
    .complexity("O(1) for each member");

/// A command that sets or removes the expiry of members.
const SETTER: CommandSpec = SET
    .flags(&[Flags::WRITE])
    .keys(&[KeySpec::first(KeyFlags::UPDATES)]);

/// A command that returns the expiry of members.
const GETTER: CommandSpec = SET
    .flags(&[Flags::READONLY])
    .keys(&[KeySpec::first(KeyFlags::READS)])
    .arguments(&[KEY, MEMBERS]);

/// Commands on the expiry of set members.
pub static COMMANDS: &[CommandSpec] = &[
    command("saddex", -5, SET)
        .handler(Handler::Data(expiry::saddex))
        .summary("Adds members, on request with a condition and an expiry.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .arguments(&[
            KEY,
            one_of("condition", &[word("mnx", "MNX"), word("mxx", "MXX")]).optional(),
            EXPIRATION,
            MEMBERS,
        ]),
    command("sexpire", -6, SETTER)
        .handler(Handler::Data(expiry::sexpire))
        .summary("Lets members expire after a number of seconds.")
        .arguments(&[KEY, SECONDS, CONDITION, MEMBERS]),
    command("sexpireat", -6, SETTER)
        .handler(Handler::Data(expiry::sexpireat))
        .summary("Lets members expire at a Unix time in seconds.")
        .arguments(&[KEY, UNIX_SECONDS, CONDITION, MEMBERS]),
    command("spexpire", -6, SETTER)
        .handler(Handler::Data(expiry::spexpire))
        .summary("Lets members expire after a number of milliseconds.")
        .arguments(&[KEY, MILLISECONDS, CONDITION, MEMBERS]),
    command("spexpireat", -6, SETTER)
        .handler(Handler::Data(expiry::spexpireat))
        .summary("Lets members expire at a Unix time in milliseconds.")
        .arguments(&[KEY, UNIX_MILLISECONDS, CONDITION, MEMBERS]),
    command("spersist", -5, SETTER)
        .handler(Handler::Data(expiry::spersist))
        .summary("Removes the expiry of members.")
        .arguments(&[KEY, MEMBERS]),
    command("sexpiretime", -5, GETTER)
        .handler(Handler::Data(expiry::sexpiretime))
        .summary("Returns when members expire, as Unix times in seconds."),
    command("spexpiretime", -5, GETTER)
        .handler(Handler::Data(expiry::spexpiretime))
        .summary("Returns when members expire, as Unix times in milliseconds."),
    command("spttl", -5, GETTER)
        .handler(Handler::Data(expiry::spttl))
        .summary("Returns the remaining milliseconds until members expire.")
        .tips(&["nondeterministic_output"]),
    command("sttl", -5, GETTER)
        .handler(Handler::Data(expiry::sttl))
        .summary("Returns the remaining seconds until members expire.")
        .tips(&["nondeterministic_output"]),
];
