//! Cluster-wide settings as entries of the cluster's agreement. `Config::entry` has the encoding.

use coterie_cluster::topology::{Common, Entries, Topic, conflicts, healing, layout};
use coterie_config::Config;
use coterie_config::acl::{DEFAULT_USER, User};
use coterie_executor::admission::region::check_primary;
use coterie_executor::metadata::agreed::Own;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::internal::Capability;

use super::changed;
use crate::acl;
use crate::agreement::{Proposer, is_value};
use crate::coterie::layout::hide_shards;

/// The setting that is agreed as a change of the default user, so that only its hash leaves the node.
pub(super) const PASSWORD: &str = "requirepass";

/// The setting whose default means more when it is given explicitly.
const CLUSTER_ENABLED: &str = "cluster-enabled";

/// Returns the proper name of a setting if it has an entry of its own.
pub(super) fn entry_name(name: &[u8]) -> Option<&'static str> {
    Config::cluster_wide(name).filter(|name| *name != PASSWORD)
}

/// Returns the entries for those of the named settings that have one.
fn entries<'n>(config: &Config, names: impl Iterator<Item = &'n [u8]>) -> Entries {
    let values = names
        .filter_map(entry_name)
        .flat_map(|name| config.get(name.as_bytes()));
    values
        .map(|(name, value)| ((Topic::Setting, name.as_bytes().to_vec()), value.into()))
        .collect()
}

/// Executes a `CONFIG SET` that names cluster-wide settings. Its other settings change once those are agreed.
pub fn set(call: &Control<'_, '_>, pairs: &[(&[u8], &[u8])]) -> Result<Deferred, CommandError> {
    let wanted = changed(&call.node.config.load(), pairs)?;
    if wanted.json_auto_create_deep_paths && !call.node.config.load().json_auto_create_deep_paths {
        // A leader of the previous version would ignore it.
        call.node.require(Capability::NewerRedis)?;
    }
    let mut names = pairs.iter().map(|(name, _)| *name);
    let mut settings = entries(&wanted, names.clone());
    if settings.contains_key(&(Topic::Setting, CLUSTER_ENABLED.into())) && !wanted.cluster_enabled {
        if wanted.redirects() {
            return Err(CommandError::err(
                "Nodes with 'redirect moved' can't present themselves as standalone servers",
            ));
        }
        if call
            .node
            .cluster()
            .is_some_and(|it| !it.topology().can_be_hidden())
        {
            settings.extend(hide_shards(call.node)?);
        }
    }
    let has_password = names.any(|name| Config::cluster_wide(name) == Some(PASSWORD));
    let own = pairs.iter().filter(|(name, _)| entry_name(name).is_none());
    let own: Vec<_> = own
        .map(|(name, value)| (name.to_vec(), value.to_vec()))
        .collect();
    let draft = move |node: &Node| {
        let mut entries = settings.clone();
        if has_password {
            check_primary(node)?;
            let mut user = User::clone(&node.acl.default_account().user());
            user.set_password(wanted.requirepass.expose().as_bytes());
            entries.extend([acl::agreed::entry(DEFAULT_USER, &user, b"")]);
        }
        Ok((entries, ()))
    };
    let proposer = Proposer::of(call);
    Ok(call.defer_ok(async move {
        proposer.agree(draft).await?;
        let own: Vec<_> = own
            .iter()
            .map(|(name, value)| (&name[..], &value[..]))
            .collect();
        proposer
            .node
            .change_config(|current| changed(current, &own))
    }))
}

/// Applies the settings that have changed since `earlier`.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let changed = common.since(earlier, Topic::Setting);
    let applied_elsewhere = [
        healing::NAME,
        layout::NAME,
        layout::OUTGROWN,
        layout::FEW_SETS,
        layout::HIDDEN_SHARDS,
        conflicts::NAME,
        // An earlier version may have agreed on it.
        b"region-auto-resync",
    ];
    for (name, value) in
        changed.filter(|(name, _)| !is_value(name) && !applied_elsewhere.contains(name))
    {
        if let Err(error) = node.change_config(|current| current.with_entry(name, value)) {
            tracing::error!(%error, "this version can't apply a cluster-wide setting");
        }
    }
}

/// Returns the entries of the cluster-wide settings that were changed since the node's start.
pub fn changed_since(node: &Node, own: &Own) -> Entries {
    let now = node.config.load();
    let names = now.stated_beyond(&own.config);
    entries(&now, names.into_iter().map(str::as_bytes))
}
