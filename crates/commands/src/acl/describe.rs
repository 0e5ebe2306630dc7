//! Shows users and roles: `ACL GETUSER`, `GETROLE`, `LIST`, `USERS`, `ROLES`.

use coterie_config::acl::{Principal, Selector, User};
use coterie_executor::admission::denial::dialect;
use coterie_executor::node::Node;
use coterie_executor::{CommandResult, Control};
use coterie_protocol::ReplyWriter;

pub fn users(call: &mut Control<'_, '_>) -> CommandResult {
    write_names(call.reply, &names(call.node, |it, _| !it.is_role()));
    Ok(())
}

pub fn roles(call: &mut Control<'_, '_>) -> CommandResult {
    write_names(call.reply, &names(call.node, |it, _| it.is_role()));
    Ok(())
}

fn names(node: &Node, is_wanted: impl Fn(Principal<'_>, &User) -> bool) -> Vec<Vec<u8>> {
    let directory = node.acl.directory();
    let wanted = directory.all().filter(|(it, rules)| is_wanted(*it, rules));
    wanted.map(|(it, _)| it.name().to_vec()).collect()
}

fn write_names(reply: &mut ReplyWriter<'_>, names: &[Vec<u8>]) {
    reply.array(names.len());
    names.iter().for_each(|name| reply.bulk(name));
}

pub fn list(call: &mut Control<'_, '_>) -> CommandResult {
    let all = call.node.acl.directory().listed();
    call.reply.array(all.len());
    for (key, user) in all {
        let user = user.restated(dialect(call.node));
        call.reply.bulk(&user.line(&key));
    }
    Ok(())
}

pub fn getuser(call: &mut Control<'_, '_>) -> CommandResult {
    let reply = &mut *call.reply;
    let Some(account) = call.node.acl.get(call.request.arg(2)) else {
        reply.null();
        return Ok(());
    };
    let user = account.user().restated(dialect(call.node));
    // Redis has no such fields.
    let (has_databases, has_roles) = (user.limits_databases(), !user.roles().is_empty());
    reply.map(6 + usize::from(has_databases) + usize::from(has_roles));
    reply.bulk(b"flags");
    let flags: Vec<_> = user.flags().collect();
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.passwords().len());
    user.passwords().for_each(|hash| reply.bulk_display(hash));
    write_selectors(reply, &user, has_databases);
    if has_roles {
        reply.bulk(b"roles");
        write_names(reply, user.roles());
    }
    Ok(())
}

pub fn getrole(call: &mut Control<'_, '_>) -> CommandResult {
    let (reply, name) = (&mut *call.reply, call.request.arg(2));
    let Some(role) = call.node.acl.directory().get(Principal::Role(name)) else {
        reply.null();
        return Ok(());
    };
    reply.map(6);
    write_selectors(reply, &role.restated(dialect(call.node)), true);
    reply.bulk(b"users");
    let members = names(call.node, |_, user| {
        user.roles().iter().any(|it| it == name)
    });
    write_names(reply, &members);
    Ok(())
}

/// Writes the fields of the root selector, and the field `selectors` with the others.
fn write_selectors(reply: &mut ReplyWriter<'_>, user: &User, has_databases: bool) {
    write_selector(reply, user.root(), has_databases);
    reply.bulk(b"selectors");
    reply.array(user.selectors().len());
    for selector in user.selectors() {
        reply.map(3 + usize::from(has_databases));
        write_selector(reply, selector, has_databases);
    }
}

fn write_selector(reply: &mut ReplyWriter<'_>, selector: &Selector, has_databases: bool) {
    reply.bulk(b"commands");
    reply.bulk(selector.command_rules().as_bytes());
    reply.bulk(b"keys");
    reply.bulk(&selector.key_rules());
    reply.bulk(b"channels");
    reply.bulk(&selector.channel_rules());
    if has_databases {
        reply.bulk(b"databases");
        reply.bulk(selector.database_rule().as_bytes());
    }
}
