//! Users and roles as entries of the cluster's agreement, by their [keys](Principal::key).
//!
//! A value is empty for a deleted user. Otherwise it is the user's rules, with hashes in place of passwords, then a line
//! break, then the digest of the `ACL SETUSER` that made them, if one did.

use std::collections::BTreeSet;

use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_config::acl::{DEFAULT_USER, PasswordHash, Principal, User};
use coterie_executor::metadata::agreed::Own;
use coterie_executor::node::Node;

use super::users::disconnect;

/// A topic and a name, with their value.
type Entry = ((Topic, Vec<u8>), Vec<u8>);

/// Returns the entry of a user. `digest` is empty unless it comes from [`digest`].
pub fn entry(name: &[u8], user: &User, digest: &[u8]) -> Entry {
    let value = [&user.rules()[..], b"\n", digest].concat();
    ((Topic::User, name.to_vec()), value)
}

/// Returns the entry of a deleted user.
pub fn deletion(name: &[u8]) -> Entry {
    ((Topic::User, name.to_vec()), Vec::new())
}

/// Returns the digest of the rules of an `ACL SETUSER`.
pub fn digest(rules: &[Vec<u8>]) -> Vec<u8> {
    let escaped = rules
        .iter()
        .map(|rule| format!("{}\n", rule.escape_ascii()));
    let hash = PasswordHash::of(escaped.collect::<String>().as_bytes());
    hash.to_string().into_bytes()
}

/// Returns the rules and the digest in a value; `None` if the user is deleted.
fn parts(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = value.iter().rposition(|&byte| byte == b'\n')?;
    Some((&value[..end], &value[end + 1..]))
}

/// Whether the latest change of a user was an `ACL SETUSER` with this digest.
pub fn is_made_by(common: &Common, name: &[u8], digest: &[u8]) -> bool {
    let value = common.get(Topic::User, name);
    value
        .and_then(parts)
        .is_some_and(|(_, made)| made == digest)
}

/// Parses the rules that another node has written. A user whose rules this version can't read is disabled.
pub(crate) fn user_of(node: &Node, name: &[u8], rules: &[u8]) -> User {
    let known = node.acl.known();
    User::of_rules(known, rules).unwrap_or_else(|| {
        let user = name.escape_ascii();
        tracing::error!(%user, "this version can't read a user's cluster-wide ACL rules, so the user is disabled on this node");
        User::new(known, false)
    })
}

/// Returns the user in an entry; `None` if it is deleted.
pub fn decode(node: &Node, name: &[u8], value: &[u8]) -> Option<User> {
    parts(value).map(|(rules, _)| user_of(node, name, rules))
}

/// Applies the users that have changed since `earlier`.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let changed = common.since(earlier, Topic::User);
    let changes = changed.map(|(key, value)| (key.to_vec(), decode(node, key, value)));
    let changes = changes.collect();
    let affected = node.acl.directory().apply(changes);
    disconnect(node, &affected);
}

/// Adds to a draft those roles of its users that have no entry yet, since they may be in this node's files only.
pub fn add_roles(node: &Node, common: &Common, entries: &mut Entries) {
    let users = entries
        .iter()
        .filter(|((topic, _), _)| *topic == Topic::User);
    let users = users.filter_map(|((_, key), value)| decode(node, key, value));
    let mut keys = BTreeSet::<Vec<u8>>::new();
    for user in users {
        keys.extend(user.roles().iter().map(|it| Principal::Role(it).key()));
    }
    for key in keys {
        if common.get(Topic::User, &key).is_none()
            && let Some(role) = node.acl.rules_of(&key)
        {
            let (name, value) = entry(&key, &role, b"");
            entries.entry(name).or_insert(value);
        }
    }
}

/// Gives the default user the passwords of the node's own files, if the agreed one needs none.
pub fn keep_own_password(node: &Node, own: &Own) {
    let mut user = User::clone(&node.acl.default_account().user());
    if let Some(own) = own.users.get(DEFAULT_USER)
        && user.no_password
        && !own.no_password
    {
        tracing::warn!("the cluster's default user has no password: this node keeps its own");
        user.copy_passwords(own);
        node.acl.set(DEFAULT_USER, Some(user));
    }
}

/// Whether this node asks for a password that the agreed default user does not need.
pub fn keeps_own_password(node: &Node, common: &Common) -> bool {
    let agreed = common.get(Topic::User, DEFAULT_USER).and_then(parts);
    let agreed = agreed.and_then(|(rules, _)| User::of_rules(node.acl.known(), rules));
    agreed.is_some_and(|it| it.no_password) && !node.acl.default_account().user().no_password
}

/// Alters the digest of a drafted default user that equals the agreed one, if this node keeps its own password. Nodes
/// would otherwise see no change, and the command could not remove that password.
pub fn renew_default(node: &Node, common: &Common, entries: &mut Entries) {
    if let Some(value) = entries.get_mut(&(Topic::User, DEFAULT_USER.to_vec()))
        && common.get(Topic::User, DEFAULT_USER) == Some(value)
        && keeps_own_password(node, common)
    {
        value.push(b'+');
    }
}

/// Returns the entries of the users that were added, changed or deleted since the node's start.
pub fn changed_since(node: &Node, own: &Own) -> Entries {
    let now = node.acl.users();
    let changed = now
        .iter()
        .filter(|(name, user)| own.users.get(*name) != Some(user));
    let deleted = own.users.keys().filter(|name| !now.contains_key(*name));
    changed
        .map(|(name, user)| entry(name, user, b""))
        .chain(deleted.map(|name| deletion(name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::known_commands;

    #[test]
    fn an_entry_gives_the_same_user_and_has_no_password() {
        let rules = "on,>hidden word,%R~a),~(b,&c\",+@read,-get,+select|0,(~x) +set &*),skip-sanitize-payload";
        let rules: Vec<Vec<u8>> = rules.split(',').map(Vec::from).collect();
        let mut user = User::new(known_commands(), false);
        for rule in &rules {
            user.apply(rule, false).unwrap();
        }
        let (_, value) = entry(b"name", &user, &digest(&rules));
        assert!(!String::from_utf8_lossy(&value).contains("hidden"));
        let (written, made) = parts(&value).unwrap();
        assert_eq!(made, digest(&rules));
        assert_eq!(User::of_rules(known_commands(), written), Some(user));
    }
}
