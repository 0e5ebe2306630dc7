//! Users as clients see and change them: `ACL SETUSER`, `DELUSER`, `GETUSER`, `LIST`, `USERS`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::Entries;
use coterie_config::acl::{Account, DEFAULT_USER, Selector, User, has_spaces, merge_selectors};
use coterie_config::{ChannelDefault, Config};
use coterie_executor::admission::denial::dialect;
use coterie_executor::admission::region::check_primary;
use coterie_executor::messaging::pubsub::Topic;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::ReplyWriter;

use super::agreed;
use crate::agreement::Proposer;

/// Returns whether new users may use every channel.
pub fn all_channels(config: &Config) -> bool {
    config.acl_pubsub_default == ChannelDefault::All
}

pub fn setuser(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    check_primary(call.node)?;
    let request = call.request;
    let name = request.arg(2);
    if has_spaces(name) {
        return Err(CommandError::err(
            "Usernames can't contain spaces or null characters",
        ));
    }
    let words: Vec<&[u8]> = request.iter().skip(3).collect();
    let rules = merge_selectors(&words).map_err(|index| {
        let before = "ERR Unmatched parenthesis in acl selector starting at '";
        CommandError::quoting(before, words[index], "'.")
    })?;
    let Some(_alone) = call.node.agreed.lone_change() else {
        let set = set_everywhere(Proposer::of(call), name.to_vec(), rules);
        return Ok(Some(call.defer_ok(set)));
    };
    change_user(call.node, name, |user| {
        changed(call.node, user, &rules).map(Some)
    })?;
    call.reply.ok();
    Ok(None)
}

/// Creates, changes or deletes a user on this node alone, and disconnects the clients that lose their access.
pub fn change_user<E>(
    node: &Node,
    name: &[u8],
    change: impl FnOnce(Option<&User>) -> Result<Option<User>, E>,
) -> Result<(), E> {
    let mut accounts = node.acl.accounts();
    let account = accounts.get(name).cloned();
    let user = change(account.as_ref().map(|it| it.user()).as_deref())?;
    let is_deleted = user.is_none();
    match (&account, user) {
        (Some(account), Some(user)) => account.set(user),
        (None, Some(user)) => {
            accounts.insert(name.to_vec(), Arc::new(node.acl.account(name, user)));
        }
        (_, None) => {}
    }
    drop(accounts);
    match account {
        Some(_) if is_deleted => end_clients(node, node.acl.remove(name).as_slice()),
        Some(account) => end_listeners(node, &account),
        None => {}
    }
    node.note_metadata();
    Ok(())
}

/// Returns a user, or a new one, with these rules applied.
fn changed(node: &Node, user: Option<&User>, rules: &[Vec<u8>]) -> Result<User, CommandError> {
    let all_channels = all_channels(&node.config.load());
    let mut user = match user {
        Some(user) => user.clone(),
        None => User::new(node.acl.known(), all_channels),
    };
    for rule in rules {
        user.apply(rule, all_channels).map_err(|error| {
            let before = "ERR Error in ACL SETUSER modifier '";
            CommandError::quoting(before, rule, &format!("': {}", error.explain(rule)))
        })?;
    }
    Ok(user)
}

async fn set_everywhere(proposer: Proposer, name: Vec<u8>, rules: Vec<Vec<u8>>) -> CommandResult {
    let digest = agreed::digest(&rules);
    let draft = |node: &Node| {
        check_primary(node)?;
        // Programs send the command to each node, and not every rule can be applied twice.
        let common = node.agreed.in_force();
        let differs_here = name == DEFAULT_USER && agreed::keeps_own_password(node, &common);
        let mut rules = &rules[..];
        if agreed::is_made_by(&common, &name, &digest) && !differs_here {
            // Those from a `reset` on can, and their result depends on `acl-pubsub-default`.
            match rules
                .iter()
                .rposition(|it| it.eq_ignore_ascii_case(b"reset"))
            {
                Some(reset) => rules = &rules[reset..],
                None => return Ok((Entries::new(), ())),
            }
        }
        let user = changed(
            node,
            node.acl.get(&name).map(|it| it.user()).as_deref(),
            rules,
        )?;
        Ok((Entries::from([agreed::entry(&name, &user, &digest)]), ()))
    };
    proposer.agree(draft).await
}

/// Disconnects subscribers who are logged in as this user and listen to a channel that it may no longer use.
pub fn end_listeners(node: &Node, account: &Arc<Account>) {
    let user = account.user();
    let is_allowed = |topic: Topic, name: &[u8]| user.allows_channel(name, topic == Topic::Pattern);
    for client in node.pubsub.listeners_unless(is_allowed) {
        if client.is_user(account) {
            node.clients.kill(&client);
        }
    }
}

pub fn deluser(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    check_primary(call.node)?;
    let names = call.request.skip(2);
    if names.iter().any(|name| name == DEFAULT_USER) {
        return Err(CommandError::err("The 'default' user cannot be removed"));
    }
    let Some(_alone) = call.node.agreed.lone_change() else {
        let names = names.iter().map(<[u8]>::to_vec).collect();
        return Ok(Some(delete_everywhere(call, names)));
    };
    let gone: Vec<_> = names
        .iter()
        .filter_map(|name| call.node.acl.remove(name))
        .collect();
    call.node.note_metadata();
    end_clients(call.node, &gone);
    call.reply.integer(gone.len() as i64);
    Ok(None)
}

fn delete_everywhere(call: &Control<'_, '_>, names: BTreeSet<Vec<u8>>) -> Deferred {
    let draft = move |node: &Node| {
        check_primary(node)?;
        let existing = names.iter().filter(|name| node.acl.get(name).is_some());
        // A name that is unknown here may be in the file of another node.
        let entries = names.iter().map(|name| agreed::deletion(name));
        Ok((entries.collect(), existing.count() as i64))
    };
    let proposer = Proposer::of(call);
    let deleted = async move { proposer.agree(draft).await };
    call.defer(deleted, |reply, count| reply.integer(count))
}

/// Disconnects all clients that are logged in as removed users. The client that removed them gets its reply first.
pub fn end_clients(node: &Node, gone: &[Arc<Account>]) {
    if gone.is_empty() {
        return;
    }
    let amending = node.agreed.amending.load(Relaxed);
    for client in node.clients.all() {
        if client.id != amending && gone.iter().any(|account| client.is_user(account)) {
            node.clients.kill(&client);
        }
    }
}

pub fn users(call: &mut Control<'_, '_>) -> CommandResult {
    let accounts = call.node.acl.accounts();
    call.reply.array(accounts.len());
    accounts.keys().for_each(|name| call.reply.bulk(name));
    Ok(())
}

pub fn list(call: &mut Control<'_, '_>) -> CommandResult {
    let accounts = call.node.acl.accounts();
    call.reply.array(accounts.len());
    for (name, account) in accounts.iter() {
        let user = account.user().restated(dialect(call.node));
        call.reply.bulk(&user.line(name));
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
    // Redis has no such field.
    let has_databases = user.limits_databases();
    reply.map(6 + usize::from(has_databases));
    reply.bulk(b"flags");
    let flags: Vec<_> = user.flags().collect();
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.passwords().len());
    user.passwords().for_each(|hash| reply.bulk_display(hash));
    write_selector(reply, user.root(), has_databases);
    reply.bulk(b"selectors");
    reply.array(user.selectors().len());
    for selector in user.selectors() {
        reply.map(3 + usize::from(has_databases));
        write_selector(reply, selector, has_databases);
    }
    Ok(())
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
