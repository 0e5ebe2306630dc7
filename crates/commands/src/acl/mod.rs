//! `ACL`: users, roles and their permissions.

pub(crate) mod agreed;
mod all_keys;
mod describe;
mod files;
mod known;
mod mounted;
#[cfg(test)]
mod rule_tests;
mod table;
mod users;

use coterie_config::acl::Dialect;
use coterie_executor::admission::access::Checked;
use coterie_executor::admission::denial::{Denial, dialect};
use coterie_executor::spec::{Categories, categories};
use coterie_executor::{CommandError, CommandResult, Control, table as commands};
use coterie_protocol::{OwnedRequest, ReplyWriter};

use crate::help::{help as list_of, wrong_subcommand};

pub(crate) use all_keys::{admit_copy, admit_replica, admit_restore, reads_all_keys};
pub(crate) use files::replace_users;
pub use files::{check_version, configured_users};
pub use known::known_commands;
pub use mounted::reload_users;
pub use table::COMMANDS;
pub(crate) use users::change_users;

/// Length of a generated password in bits: the default, and the maximum.
const PASSWORD_BITS: i64 = 256;
const PASSWORD_BITS_MAX: i64 = 4096;
/// Default number of log entries that are returned.
const LOG_ENTRIES: i64 = 10;

fn whoami(call: &mut Control<'_, '_>) -> CommandResult {
    match &call.session.origin.user {
        Some(account) => call.reply.bulk(account.name()),
        None => call.reply.null(),
    }
    Ok(())
}

fn cat(call: &mut Control<'_, '_>) -> CommandResult {
    let request = call.request;
    let Some(name) = request.get(2) else {
        let is_newer = |name: &str| {
            [
                categories::ARRAY,
                "json",
                "search",
                "bloom",
                "cuckoo",
                "cms",
                "topk",
                "tdigest",
                "timeseries",
            ]
            .contains(&name)
        };
        let is_listed = |name: &&str| !is_newer(name) || dialect(call.node) == Dialect::Redis8;
        let names: Vec<_> = categories::names().filter(is_listed).collect();
        call.reply.array(names.len());
        names
            .iter()
            .for_each(|name| call.reply.bulk(name.as_bytes()));
        return Ok(());
    };
    if request.len() > 3 {
        return Err(wrong_subcommand("ACL", request.arg(1)));
    }
    if known_commands().category(name).is_none() {
        return Err(CommandError::quoting("ERR Unknown category '", name, "'"));
    }
    let is_it = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
    let all = commands::all().iter().map(|command| command.spec);
    let members: Vec<_> = all.filter(|spec| categories::of(spec).any(is_it)).collect();
    call.reply.array(members.len());
    for spec in members {
        // Redis' search module registers its commands in upper case.
        match spec.categories.contains(Categories::SEARCH) {
            true => call.reply.bulk(spec.name.to_ascii_uppercase().as_bytes()),
            false => call.reply.bulk(spec.name.as_bytes()),
        }
    }
    Ok(())
}

/// Returns the only option as an integer, or the default without one.
fn number(call: &Control<'_, '_>, default: i64) -> Result<i64, CommandError> {
    let request = call.request;
    match request.get(2) {
        _ if request.len() > 3 => Err(wrong_subcommand("ACL", request.arg(1))),
        None => Ok(default),
        Some(text) => coterie_protocol::text::parse_i64(text).ok_or(CommandError::NotInteger),
    }
}

fn genpass(call: &mut Control<'_, '_>) -> CommandResult {
    let bits = number(call, PASSWORD_BITS)?;
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(CommandError::err(format_args!(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to {PASSWORD_BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let digit = |_| b"0123456789abcdef"[rand::random_range(0..16)];
    let password: Vec<u8> = (0..digits).map(digit).collect();
    call.reply.bulk(&password);
    Ok(())
}

fn log(call: &mut Control<'_, '_>) -> CommandResult {
    let request = call.request;
    let resets = request
        .get(2)
        .is_some_and(|word| word.eq_ignore_ascii_case(b"reset"));
    if resets && request.len() == 3 {
        call.node.acl.log.lock().clear();
        call.reply.ok();
        return Ok(());
    }
    let count = number(call, LOG_ENTRIES)?;
    let entries = call
        .node
        .acl
        .log
        .lock()
        .latest(usize::try_from(count).unwrap_or(0));
    call.reply.array(entries.len());
    let reply = &mut *call.reply;
    for numbered in entries {
        let entry = numbered.entry;
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(entry.count as i64);
        for (name, value) in [
            ("reason", entry.reason.name().as_bytes()),
            ("context", entry.context.name().as_bytes()),
            ("object", &entry.object),
            ("username", &entry.username),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(value);
        }
        reply.bulk(b"age-seconds");
        let age_ms = call.now_ms.saturating_sub(entry.time_ms);
        reply.double_in(call.node.doubles(), age_ms as f64 / 1000.0);
        reply.bulk(b"client-info");
        reply.bulk(entry.client.as_bytes());
        for (name, value) in [
            ("entry-id", numbered.id),
            ("timestamp-created", numbered.created_ms),
            ("timestamp-last-updated", entry.time_ms),
        ] {
            reply.bulk(name.as_bytes());
            reply.integer(value as i64);
        }
    }
    Ok(())
}

fn dryrun(call: &mut Control<'_, '_>) -> CommandResult {
    let name = call.request.arg(2);
    let account = call.node.acl.get(name);
    let account =
        account.ok_or_else(|| CommandError::quoting("ERR User '", name, "' not found"))?;
    let words: Vec<&[u8]> = call.request.iter().skip(3).collect();
    let owned = OwnedRequest::new(&words);
    let request = owned.request();
    let command = commands::lookup(request)
        .map_err(|_| CommandError::quoting("ERR Command '", words[0], "' not found"))?;
    if !command.spec.accepts(request.len()) {
        return Err(CommandError::Arity(command.spec.name.into()));
    }
    let database = call.session.origin.database;
    match account.check(&Checked::new(call.node, database, (command, request))) {
        Ok(()) => call.reply.ok(),
        Err(denied) => {
            let denial = Denial::new(call.node, name, command, denied);
            call.reply.bulk(&denial.in_detail(request));
        }
    }
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    let reply: &mut ReplyWriter<'_> = call.reply;
    list_of(
        reply,
        "ACL",
        &[
            "CAT [<category>]",
            "    List the categories of commands, or the commands of one.",
            "DELROLE <rolename> [<rolename> ...]",
            "    Remove roles that no user has.",
            "DELUSER <username> [<username> ...]",
            "    Remove users and close their connections.",
            "DRYRUN <username> <command> [<arg> ...]",
            "    Tell whether a user may execute a command, without executing it.",
            "GENPASS [<bits>]",
            "    Make up a password.",
            "GETROLE <rolename>",
            "    Describe a role, and name its users.",
            "GETUSER <username>",
            "    Describe a user.",
            "LIST",
            "    List all roles and users with their rules, as in a file.",
            "LOAD",
            "    Replace all users by those of the file.",
            "LOG [<count> | RESET]",
            "    Tell what was refused lately, or forget it.",
            "ROLES",
            "    List the names of all roles.",
            "SAVE",
            "    Write all users to the file.",
            "SETROLE <rolename> <rule> [<rule> ...]",
            "    Change a role's rules, or add a role.",
            "SETUSER <username> <rule> [<rule> ...]",
            "    Change a user's rules, or add a user.",
            "USERS",
            "    List the names of all users.",
            "WHOAMI",
            "    Tell which user this connection is logged in as.",
        ],
    );
    Ok(())
}
