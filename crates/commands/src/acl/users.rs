//! Changes users and roles: `ACL SETUSER`, `DELUSER`, `SETROLE`, `DELROLE`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::Entries;
use coterie_config::acl::{
    Account, Affected, Changes, DEFAULT_USER, Directory, Principal, User, merge_selectors,
};
use coterie_config::{ChannelDefault, Config};
use coterie_executor::admission::region::check_primary;
use coterie_executor::messaging::pubsub::Topic;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::internal::Capability;

use super::agreed;
use crate::agreement::Proposer;

/// Returns whether new users may use every channel.
pub fn all_channels(config: &Config) -> bool {
    config.acl_pubsub_default == ChannelDefault::All
}

/// Returns whether the last release could not read the user or role with this key.
pub fn is_new(key: &[u8], rules: &User) -> bool {
    Principal::of_key(key).is_role() || rules.has_new_rules()
}

pub fn setuser(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    let request = call.request;
    set(call, Principal::User(request.arg(2)))
}

pub fn setrole(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    let request = call.request;
    set(call, Principal::Role(request.arg(2)))
}

fn set(
    call: &mut Control<'_, '_>,
    principal: Principal<'_>,
) -> Result<Option<Deferred>, CommandError> {
    check_primary(call.node)?;
    if let Some(error) = principal.name_error() {
        return Err(CommandError::err(error));
    }
    let request = call.request;
    let words: Vec<&[u8]> = request.iter().skip(3).collect();
    let rules = merge_selectors(&words).map_err(|index| {
        let before = match principal {
            Principal::User(_) => "ERR Unmatched parenthesis in acl selector starting at '",
            Principal::Role(_) => "ERR Unmatched parenthesis in selector definition starting at '",
        };
        CommandError::quoting(before, words[index], "'.")
    })?;
    let key = principal.key();
    let Some(_alone) = call.node.agreed.lone_change() else {
        let set = set_everywhere(Proposer::of(call), key, rules);
        return Ok(Some(call.defer_ok(set)));
    };
    change_users(call.node, |present| {
        let user = changed(call.node, present, &key, &rules);
        user.map(|user| Changes::from([(key, Some(user))]))
    })?;
    call.reply.ok();
    Ok(None)
}

/// Creates, changes or deletes users and roles on this node alone, and disconnects the clients that lose their access.
pub fn change_users<E>(
    node: &Node,
    draft: impl FnOnce(&Directory) -> Result<Changes, E>,
) -> Result<(), E> {
    let mut directory = node.acl.directory();
    let changes = draft(&directory)?;
    if changes.is_empty() {
        return Ok(());
    }
    let affected = directory.apply(changes);
    drop(directory);
    disconnect(node, &affected);
    node.note_metadata();
    Ok(())
}

/// Returns the user or role with a key, or a new one, with these rules applied.
fn changed(
    node: &Node,
    present: &Directory,
    key: &[u8],
    rules: &[Vec<u8>],
) -> Result<User, CommandError> {
    let (all_channels, principal) = (all_channels(&node.config.load()), Principal::of_key(key));
    let mut user = match present.get(principal) {
        Some(user) => User::clone(&user),
        None => User::new(node.acl.known(), all_channels),
    };
    let has_role = |name: &[u8]| present.get(Principal::Role(name)).is_some();
    for rule in rules {
        let applied = user.apply_for(principal, rule, all_channels, has_role);
        applied.map_err(|error| {
            let before = match principal {
                Principal::User(_) => "ERR Error in ACL SETUSER modifier '",
                Principal::Role(_) => "ERR Error in ACL SETROLE modifier '",
            };
            CommandError::quoting(before, rule, &format!("': {}", error.explain(rule)))
        })?;
    }
    if is_new(key, &user) {
        node.require(Capability::NewerRedis)?;
    }
    Ok(user)
}

async fn set_everywhere(proposer: Proposer, key: Vec<u8>, rules: Vec<Vec<u8>>) -> CommandResult {
    let digest = agreed::digest(&rules);
    let draft = |node: &Node| {
        check_primary(node)?;
        // Programs send the command to each node, and not every rule can be applied twice.
        let common = node.agreed.in_force();
        let differs_here = key == DEFAULT_USER && agreed::keeps_own_password(node, &common);
        let mut rules = &rules[..];
        if agreed::is_made_by(&common, &key, &digest) && !differs_here {
            // Those from a `reset` on can, and their result depends on `acl-pubsub-default`.
            match rules
                .iter()
                .rposition(|it| it.eq_ignore_ascii_case(b"reset"))
            {
                Some(reset) => rules = &rules[reset..],
                None => return Ok((Entries::new(), ())),
            }
        }
        let user = changed(node, &node.acl.directory(), &key, rules)?;
        Ok((Entries::from([agreed::entry(&key, &user, &digest)]), ()))
    };
    proposer.agree(draft).await
}

pub fn deluser(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    check_primary(call.node)?;
    let names = call.request.skip(2);
    if names.iter().any(|name| name == DEFAULT_USER) {
        return Err(CommandError::err("The 'default' user cannot be removed"));
    }
    delete(call, names.iter().map(Principal::User))
}

pub fn delrole(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    check_primary(call.node)?;
    call.node.require(Capability::NewerRedis)?;
    let names = call.request.skip(2);
    delete(call, names.iter().map(Principal::Role))
}

fn delete<'n>(
    call: &mut Control<'_, '_>,
    named: impl Iterator<Item = Principal<'n>>,
) -> Result<Option<Deferred>, CommandError> {
    let named = named.filter(|it| it.name_error().is_none());
    let keys = BTreeSet::from_iter(named.map(Principal::key));
    let Some(_alone) = call.node.agreed.lone_change() else {
        return Ok(Some(delete_everywhere(call, keys)));
    };
    let mut count = 0;
    change_users::<CommandError>(call.node, |present| {
        count = count_deleted(present, &keys)?;
        Ok(keys.into_iter().map(|key| (key, None)).collect())
    })?;
    call.reply.integer(count);
    Ok(None)
}

/// Returns how many of these users or roles exist, if all may be deleted.
fn count_deleted(present: &Directory, keys: &BTreeSet<Vec<u8>>) -> Result<i64, CommandError> {
    let is_deleted = |role: &&Vec<u8>| {
        let role = Principal::Role(role);
        keys.contains(&role.key()) && present.get(role).is_some()
    };
    let mut deleted = keys.iter().map(|key| Principal::of_key(key));
    let count = deleted
        .clone()
        .filter(|it| present.get(*it).is_some())
        .count();
    if deleted.any(Principal::is_role) {
        for (_, user) in present.all() {
            if let Some(role) = user.roles().iter().find(is_deleted) {
                let after = "' is assigned to one or more users. Remove it from them first.";
                return Err(CommandError::quoting("ERR Role '", role, after));
            }
        }
    }
    Ok(count as i64)
}

fn delete_everywhere(call: &Control<'_, '_>, keys: BTreeSet<Vec<u8>>) -> Deferred {
    let draft = move |node: &Node| {
        check_primary(node)?;
        let count = count_deleted(&node.acl.directory(), &keys)?;
        // A name that is unknown here may be in the file of another node.
        let entries = keys.iter().map(|key| agreed::deletion(key));
        Ok((entries.collect(), count))
    };
    let proposer = Proposer::of(call);
    let deleted = async move { proposer.agree(draft).await };
    call.defer(deleted, |reply, count| reply.integer(count))
}

/// Disconnects the clients that have lost their user, or a channel that they listen to.
pub fn disconnect(node: &Node, affected: &Affected) {
    end_clients(node, &affected.removed);
    for account in &affected.changed {
        end_listeners(node, account);
    }
}

/// Disconnects subscribers who are logged in as this user and listen to a channel that it may no longer use.
fn end_listeners(node: &Node, account: &Arc<Account>) {
    let permissions = account.permissions();
    let is_allowed =
        |topic: Topic, name: &[u8]| permissions.allows_channel(name, topic == Topic::Pattern);
    for client in node.pubsub.listeners_unless(is_allowed) {
        if client.is_user(account) {
            node.clients.kill(&client);
        }
    }
}

/// Disconnects all clients that are logged in as removed users. The client that removed them gets its reply first.
fn end_clients(node: &Node, gone: &[Arc<Account>]) {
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
