//! `OBJECT`: encoding, use and references of a key's value.

use coterie_config::MaxmemoryPolicy;
use coterie_executor::spec::{
    Categories, CommandSpec, Flags, Handler, KEY, KeyFlags, KeySpec, command, container,
};
use coterie_executor::{Call, CommandError, CommandResult, Control};
use coterie_store::Kind;
use coterie_store::effect::StringEncoding;

use crate::value::{encoding_name, may_fit_listpack};

/// Redis 7.0 shares one object for each integer below this number.
const SHARED_INTEGERS: u64 = 10_000;
/// Reference count that Redis reports for a shared integer.
const SHARED_REFERENCES: i64 = i32::MAX as i64;

const HELP: &[&str] = &[
    "ENCODING <key>",
    "    Tell in which form the value of <key> is held.",
    "FREQ <key>",
    "    Tell how often <key> is used: a counter that grows with the logarithm of the",
    "    number of uses and falls with time. Needs an LFU maxmemory-policy.",
    "IDLETIME <key>",
    "    Tell for how many seconds <key> was not used. Needs a maxmemory-policy that",
    "    is not an LFU one.",
    "REFCOUNT <key>",
    "    Tell how many references there are to the value of <key>.",
];

/// Common properties of the subcommands of `OBJECT`.
const OBJECT: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::KEYSPACE])
    .group("generic")
    .since("2.2.3");

/// A subcommand about one key.
const OF_KEY: CommandSpec = OBJECT
    .flags(&[Flags::READONLY])
    .tips(&["nondeterministic_output"])
    .arguments(&[KEY]);

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("object", OBJECT)
    .summary("Commands about the encoding and use of a key's value.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("object|help", 2, OBJECT)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Explains the subcommands.")
        .flags(&[Flags::ANYTIME])
        .since("6.2.0"),
    command("object|encoding", 3, OF_KEY)
        .handler(Handler::Data(encoding))
        .summary("Returns the encoding of a value.")
        .keys(&[KeySpec::at(KeyFlags::RO, 2)]),
    command("object|idletime", 3, OF_KEY)
        .handler(Handler::Data(idletime))
        .summary("Returns the seconds since a key was last used.")
        .keys(&[KeySpec::at(KeyFlags::RO.union(KeyFlags::METADATA), 2)]),
    command("object|refcount", 3, OF_KEY)
        .handler(Handler::Data(refcount))
        .summary("Returns the number of references to a value.")
        .keys(&[KeySpec::at(KeyFlags::RO, 2)]),
    command("object|freq", 3, OF_KEY)
        .handler(Handler::Data(freq))
        .summary("Returns the logarithmic use counter of a key.")
        .keys(&[KeySpec::at(KeyFlags::RO.union(KeyFlags::METADATA), 2)])
        .since("4.0.0"),
];

fn help(control: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(control.reply, "OBJECT", HELP);
    Ok(())
}

fn encoding(call: &mut Call<'_, '_>) -> CommandResult {
    let loader = call.loader();
    let config = call.node.config.load();
    match call
        .transaction
        .peek_quietly(call.database, call.request.arg(2))
    {
        Some(entry) => {
            if may_fit_listpack(entry) {
                loader.load_whole(entry)?;
            }
            call.reply.bulk(encoding_name(entry, &config).as_bytes());
        }
        None => call.reply.null(),
    }
    Ok(())
}

/// Replies with 1, because a value has one owner, except for integers that Redis 7.0 would share.
fn refcount(call: &mut Call<'_, '_>) -> CommandResult {
    let config = call.node.config.load();
    let keeps_uses = !matches!(
        config.maxmemory_policy,
        MaxmemoryPolicy::Noeviction
            | MaxmemoryPolicy::AllkeysRandom
            | MaxmemoryPolicy::VolatileRandom
            | MaxmemoryPolicy::VolatileTtl
    );
    let shares_integers =
        config.redis_version.is_before_7_2() && (config.maxmemory == 0 || !keeps_uses);
    let Some(entry) = call
        .transaction
        .peek_quietly(call.database, call.request.arg(2))
    else {
        call.reply.null();
        return Ok(());
    };
    let is_shared = shares_integers
        && entry.kind() == Kind::String
        && entry.encoding() == StringEncoding::Int
        && coterie_protocol::text::parse_u64(entry.value()).is_some_and(|n| n < SHARED_INTEGERS);
    call.reply
        .integer(if is_shared { SHARED_REFERENCES } else { 1 });
    Ok(())
}

fn idletime(call: &mut Call<'_, '_>) -> CommandResult {
    let clock = call.transaction.moment().access;
    let found = call
        .transaction
        .peek_quietly(call.database, call.request.arg(2));
    match found.map(|entry| entry.access()) {
        None => call.reply.null(),
        Some(_) if clock.counts_uses() => {
            return Err(CommandError::line(
                "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
            ));
        }
        Some(access) => call.reply.integer(clock.idle_seconds(access).into()),
    }
    Ok(())
}

fn freq(call: &mut Call<'_, '_>) -> CommandResult {
    let clock = call.transaction.moment().access;
    let found = call
        .transaction
        .peek_quietly(call.database, call.request.arg(2));
    match found.map(|entry| entry.access()) {
        None => call.reply.null(),
        Some(_) if !clock.counts_uses() => {
            return Err(CommandError::line(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
            ));
        }
        Some(access) => call.reply.integer(clock.frequency(access).into()),
    }
    Ok(())
}
