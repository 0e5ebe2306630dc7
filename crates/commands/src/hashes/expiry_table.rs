//! Command table of the expiry of hash fields.

use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, block, command,
    integer, one_of, string, word,
};

use super::expiry::{
    hexpire, hexpireat, hexpiretime, hpersist, hpexpire, hpexpireat, hpexpiretime, hpttl, httl,
};
use super::timed::{hgetdel, hgetex, hsetex};
use crate::expiry::arguments::{
    CONDITION, EX, EXAT, EXPIRATION, MILLISECONDS, PX, PXAT, SECONDS, UNIX_MILLISECONDS,
    UNIX_SECONDS,
};

const FIELDS: Argument = block(
    "fields",
    &[integer("numfields"), string("field").multiple()],
)
.after("FIELDS");
const NAMED: &str = "O(1) for each field";

const PAIR: Argument = block("data", &[string("field"), string("value")]);

/// Common properties of the commands on the expiry of fields.
const HASH: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::FAST])
    .categories(&[Categories::HASH])
    .group("hash")
    .since("7.4.0")
    .complexity(NAMED);

/// A command that sets or removes the expiry of fields.
const SETTER: CommandSpec = HASH
    .flags(&[Flags::WRITE])
    .keys(&[KeySpec::first(KeyFlags::UPDATES)]);

/// A command that returns the expiry of fields.
const GETTER: CommandSpec = HASH
    .flags(&[Flags::READONLY])
    .keys(&[KeySpec::first(KeyFlags::READS)])
    .arguments(&[KEY, FIELDS]);

/// Commands on the expiry of hash fields.
pub static COMMANDS: &[CommandSpec] = &[
    command("hexpire", -6, SETTER)
        .handler(Handler::Data(hexpire))
        .summary("Lets fields expire after a number of seconds.")
        .arguments(&[KEY, SECONDS, CONDITION, FIELDS]),
    command("hexpireat", -6, SETTER)
        .handler(Handler::Data(hexpireat))
        .summary("Lets fields expire at a Unix time in seconds.")
        .arguments(&[KEY, UNIX_SECONDS, CONDITION, FIELDS]),
    command("hgetdel", -5, HASH)
        .handler(Handler::Data(hgetdel))
        .summary("Returns the values of fields and removes the fields.")
        .flags(&[Flags::WRITE])
        .keys(&[KeySpec::first(KeyFlags::TAKES)])
        .since("8.0.0")
        .arguments(&[KEY, FIELDS]),
    command("hgetex", -5, HASH)
        .handler(Handler::Data(hgetex))
        .summary("Returns the values of fields; can set or remove their expiry.")
        .flags(&[Flags::WRITE])
        .keys(&[
            KeySpec::first(KeyFlags::EXCHANGES).noted("Changes the expiry, hence RW and UPDATE")
        ])
        .since("8.0.0")
        .arguments(&[
            KEY,
            one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, word("persist", "PERSIST")],
            )
            .optional(),
            FIELDS,
        ]),
    command("hsetex", -6, HASH)
        .handler(Handler::Data(hsetex))
        .summary("Sets fields, on request with a condition and an expiry.")
        .flags(&[Flags::GROWS])
        .keys(&[KeySpec::first(KeyFlags::UPDATES)])
        .since("8.0.0")
        .arguments(&[
            KEY,
            one_of("key-condition", &[word("nx", "NX"), word("xx", "XX")]).optional(),
            one_of("condition", &[word("fnx", "FNX"), word("fxx", "FXX")]).optional(),
            EXPIRATION,
            block("fields", &[integer("numfields"), PAIR.multiple()]).after("FIELDS"),
        ]),
    command("hexpiretime", -5, GETTER)
        .handler(Handler::Data(hexpiretime))
        .summary("Returns when fields expire, as Unix times in seconds."),
    command("hpersist", -5, SETTER)
        .handler(Handler::Data(hpersist))
        .summary("Removes the expiry of fields.")
        .arguments(&[KEY, FIELDS]),
    command("hpexpire", -6, SETTER)
        .handler(Handler::Data(hpexpire))
        .summary("Lets fields expire after a number of milliseconds.")
        .arguments(&[KEY, MILLISECONDS, CONDITION, FIELDS]),
    command("hpexpireat", -6, SETTER)
        .handler(Handler::Data(hpexpireat))
        .summary("Lets fields expire at a Unix time in milliseconds.")
        .arguments(&[KEY, UNIX_MILLISECONDS, CONDITION, FIELDS]),
    command("hpexpiretime", -5, GETTER)
        .handler(Handler::Data(hpexpiretime))
        .summary("Returns when fields expire, as Unix times in milliseconds."),
    command("hpttl", -5, GETTER)
        .handler(Handler::Data(hpttl))
        .summary("Returns the remaining milliseconds until fields expire.")
        .tips(&["nondeterministic_output"]),
    command("httl", -5, GETTER)
        .handler(Handler::Data(httl))
        .summary("Returns the remaining seconds until fields expire.")
        .tips(&["nondeterministic_output"]),
];
