//! The file in which a standalone server keeps the users of its primary, until it saves them as its own.
//!
//! All functions block on the disk.

use std::{fs, io};

use coterie_config::acl::file::{Users, parse};
use coterie_config::acl::{DEFAULT_USER, User};
use coterie_config::replace_file;
use coterie_executor::feeds::region::Role;
use coterie_executor::metadata::agreed_value::remove_file;
use coterie_executor::node::Node;

pub(super) const FILE: &str = "region-users";

/// A primary that relies on its network for protection must not open a standby that does not.
pub fn keep_own_password(node: &Node, users: &mut Users) {
    let own = node.acl.default_account().user();
    let default = users
        .entry(DEFAULT_USER.to_vec())
        .or_insert_with(|| User::clone(&own));
    if default.no_password {
        default.copy_passwords(&own);
    }
}

/// Replaces the configured users of a starting server, if it has the file.
pub fn load(node: &Node) -> io::Result<()> {
    let path = node.config.load().dir.join(FILE);
    if node.region.state().is_none() || !path.exists() {
        return Ok(());
    }
    let users = parse(node.acl.known(), FILE, &fs::read(&path)?, false);
    let mut users = users.map_err(io::Error::other)?;
    keep_own_password(node, &mut users);
    node.acl.replace(users);
    if !node.region.is_read_only() {
        tracing::warn!(
            "the former primary's users in {} override the configured ones, until an edit, ACL SAVE, ACL LOAD or CONFIG REWRITE",
            path.display()
        );
    }
    Ok(())
}

pub fn save(node: &Node) -> io::Result<()> {
    replace_file(&node.config.load().dir.join(FILE), &node.acl.text())
}

pub fn are_stored(node: &Node) -> bool {
    node.config.load().dir.join(FILE).exists()
}

/// Updates the file, if the server has it.
pub fn refresh(node: &Node) -> io::Result<()> {
    match are_stored(node) {
        true => save(node),
        false => Ok(()),
    }
}

/// Writes or removes the file before a role is recorded.
pub(super) fn prepare_for(node: &Node, role: Role) -> io::Result<()> {
    match role {
        Role::Standby => save(node),
        Role::Primary if are_as_configured(node) => remove_file(node, FILE),
        _ => Ok(()),
    }
}

fn are_as_configured(node: &Node) -> bool {
    node.agreed
        .own()
        .is_some_and(|own| own.users == node.acl.users())
}

/// Notes that the configuration has the present users, so that a primary needs the file no more.
pub fn note_configured(node: &Node) {
    if !node.region.is_read_only()
        && let Err(error) = remove_file(node, FILE)
    {
        tracing::warn!(%error, "could not remove the file '{FILE}', which overrides the configured users");
    }
}
