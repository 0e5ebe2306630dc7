//! `COTERIE.CONFIG`: the sources of settings and users.

use coterie_config::acl::Principal;
use coterie_executor::admission::permissions;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::OwnedRequest;

use crate::config::{reset, sources};

const HELP: &[&str] = &[
    "RESET (SETTING | USER | ROLE) <name>",
    "    Give a setting, a user or a role the value of this node's files, flags and environment, as",
    "    it has last read them. A user or role that they lack is deleted. This also needs the",
    "    permission for CONFIG SET, for ACL SETUSER and ACL DELUSER, or for ACL SETROLE and ACL",
    "    DELROLE.",
    "    Reply: OK.",
    "SOURCES",
    "    Return this node's settings and users with their sources. This also needs the permissions",
    "    for CONFIG GET and ACL LIST.",
    "    Reply: an array of maps of the `name`, the `value` in force, its `source`, the `configured`",
    "    value, and whether that is `stated`, `cluster-wide` and `secret`. Secrets are hashed.",
];

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.CONFIG", HELP);
    Ok(())
}

pub fn sources(call: &mut Control<'_, '_>) -> CommandResult {
    admit_as(call, &["CONFIG", "GET", "*"])?;
    admit_as(call, &["ACL", "LIST"])?;
    let all = sources::all(call.node);
    call.reply.array(all.len());
    all.iter().for_each(|it| it.write(call.reply));
    Ok(())
}

pub fn reset(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    let request = call.request;
    match &request.arg(2).to_ascii_lowercase()[..] {
        b"setting" => {
            admit_as(call, &["CONFIG", "SET", "name", "value"])?;
            reset::setting(call, request.arg(3))
        }
        b"user" => {
            admit_as(call, &["ACL", "SETUSER", "name"])?;
            admit_as(call, &["ACL", "DELUSER", "name"])?;
            reset::rules(call, Principal::User(request.arg(3)))
        }
        b"role" => {
            admit_as(call, &["ACL", "SETROLE", "name"])?;
            admit_as(call, &["ACL", "DELROLE", "name"])?;
            reset::rules(call, Principal::Role(request.arg(3)))
        }
        _ => Err(CommandError::Syntax),
    }
}

/// Checks the permission for a command of Redis with the same effect, since rules such as `+@all -acl` allow this one.
fn admit_as(call: &Control<'_, '_>, words: &[&str]) -> CommandResult {
    match &call.session.origin.user {
        Some(account) => permissions::admit_again(
            call.node,
            account,
            call.session.origin.database,
            OwnedRequest::new(words).request(),
        ),
        None => Ok(()),
    }
}
