//! Hands a setting, a user or a role back to the files: `COTERIE.CONFIG RESET`.

use coterie_base::offload::try_offload;
use coterie_config::Config;
use coterie_config::acl::{DEFAULT_USER, Principal};
use coterie_executor::admission::region::check_primary;
use coterie_executor::consensus::NOT_BEGUN;
use coterie_executor::metadata::configured::Configured;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};

use super::agreed::{PASSWORD, entry_name};
use super::edits::{self, stored_history};
use super::item::{Item, Part, by_user, merged};
use crate::agreement::Proposer;

pub fn setting(call: &mut Control<'_, '_>, name: &[u8]) -> Result<Option<Deferred>, CommandError> {
    let name = Config::proper_name(name)
        .ok_or_else(|| CommandError::err("There is no setting with this name"))?;
    if name == PASSWORD {
        return Ok(Some(reset(
            call,
            vec![Item::User(DEFAULT_USER.into(), Part::Passwords)],
        )));
    }
    if entry_name(name.as_bytes()).is_some() {
        return Ok(Some(reset(call, vec![Item::Setting(name.to_owned())])));
    }
    // The node's own settings need the checks of `CONFIG SET`.
    let value = edits::files(call.node)
        .config
        .text(name)
        .unwrap_or_default();
    super::set_pairs(call, &[(name.as_bytes(), value.as_bytes())])
}

pub fn rules(
    call: &Control<'_, '_>,
    principal: Principal<'_>,
) -> Result<Option<Deferred>, CommandError> {
    let (node, key) = (call.node, principal.key());
    let exists = node.acl.rules_of(&key).is_some() || edits::files(node).users.contains_key(&key);
    if !exists || principal.name_error().is_some() {
        let kind = principal.kind();
        return Err(CommandError::err(format_args!(
            "There is no {kind} with this name"
        )));
    }
    Ok(Some(reset(call, Item::of_user(&key).into())))
}

fn reset(call: &Control<'_, '_>, items: Vec<Item>) -> Deferred {
    let proposer = Proposer::of(call);
    call.defer_ok(async move {
        let node = proposer.node.clone();
        if node.agreed.lone_change().is_none() {
            let draft = |node: &Node| {
                let files = checked_files(node, &items)?;
                Ok((edits::entries(node, &files, &items), ()))
            };
            proposer.agree(draft).await
        } else {
            let done = try_offload(move || reset_here(&node, &items)).await;
            done.unwrap_or_else(|error| Err(CommandError::err(error)))
        }
    })
}

fn reset_here(node: &Node, items: &[Item]) -> CommandResult {
    let _alone = node.agreed.lone_change().ok_or(NOT_BEGUN)?;
    let files = checked_files(node, items)?;
    if let [Item::Setting(name)] = items {
        let reset = |config: &Config| config.with_entry(name.as_bytes(), &files.config.entry(name));
        return node.change_config(reset).map_err(CommandError::err);
    }
    edits::apply_to_own_users(node, &files, items);
    Ok(())
}

/// Returns the node's files, if it is safe to take these items from them.
fn checked_files(node: &Node, items: &[Item]) -> Result<Configured, CommandError> {
    let (files, history) = (edits::files(node), stored_history(node));
    for item in items {
        if history.is_outdated(item, item.stated(&files)) {
            return Err(CommandError::err(
                "Another node's files have a later value. Update this node's files, or send the command there",
            ));
        }
    }
    for (name, parts) in by_user(items) {
        check_primary(node)?;
        let present = node.acl.rules_of(name);
        let Some(next) = merged(present.as_deref(), files.users.get(name), &parts) else {
            continue;
        };
        if next.no_password
            && !present.is_some_and(|it| it.no_password && (it.is_on || !next.is_on))
        {
            return Err(CommandError::err(
                "The files give this user no password. To let everyone in, set 'on nopass' with ACL SETUSER first",
            ));
        }
    }
    Ok(files)
}
