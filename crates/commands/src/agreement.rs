//! Changes users, libraries and settings through the topology's consensus, and puts agreed ones in force.
//!
//! `acl/agreed.rs`, `config/agreed.rs` and `functions/agreed.rs` have the encodings of their entries.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_config::acl::{Account, Principal};
use coterie_executor::admission::permissions;
use coterie_executor::catalog::CATALOG;
use coterie_executor::clients::Client;
use coterie_executor::consensus::{Drafted, amend, begun, catch_up};
use coterie_executor::metadata::agreed::Agreed;
use coterie_executor::metadata::agreed_value::Registered;
use coterie_executor::metadata::backup_bookmarks::BACKUP_BOOKMARKS;
use coterie_executor::metadata::last_backup::LAST_BACKUP;
use coterie_executor::metadata::restore::RESTORING;
use coterie_executor::metadata::version::VERSION;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, Control};
use coterie_feeds::redis_replication::inbound::plan::PLAN;
use coterie_feeds::regions::control::storage::REGION;
use coterie_protocol::{DatabaseId, OwnedRequest};

use crate::{acl, config, functions};

/// All agreed values, in the order in which they are loaded and applied.
const VALUES: &[&dyn Registered] = &[
    &VERSION,
    &LAST_BACKUP,
    &BACKUP_BOOKMARKS,
    &CATALOG,
    &PLAN,
    &RESTORING,
    &REGION,
    &config::edits::FILE_HISTORY,
];

/// Loads the agreed values that a starting node has in files. Blocks on the disk.
pub fn load_values(node: &Node) -> io::Result<()> {
    VALUES.iter().try_for_each(|it| it.load(node))
}

/// Checks that a start could load them.
pub fn check_values(directory: &Path) -> io::Result<()> {
    VALUES.iter().try_for_each(|it| it.check(directory))
}

/// Returns whether an entry among the cluster's settings is an agreed value.
pub(crate) fn is_value(name: &[u8]) -> bool {
    VALUES.iter().any(|it| it.name().as_bytes() == name)
}

/// A client that changes something for the whole cluster.
pub(crate) struct Proposer {
    pub(crate) node: Arc<Node>,
    client: Arc<Client>,
    account: Option<Arc<Account>>,
    database: DatabaseId,
    request: OwnedRequest,
}

impl Proposer {
    pub(crate) fn of(call: &Control<'_, '_>) -> Proposer {
        let origin = &call.session.origin;
        Proposer {
            node: call.node.clone(),
            client: origin.client.clone(),
            account: origin.user.clone(),
            database: origin.database,
            request: call.request.into(),
        }
    }

    /// Has the cluster agree on a change. `draft` makes it from the state of the node, and is called again whenever
    /// another change came first.
    pub(crate) async fn agree<T>(
        &self,
        mut draft: impl FnMut(&Node) -> Drafted<T>,
    ) -> Result<T, CommandError> {
        let node = &*self.node;
        let was_on = self.account.as_ref().is_some_and(|it| it.user().is_on);
        begun(node).await?;
        // Without a majority, clients would otherwise wait for each other's refusals.
        catch_up(node).await?;
        // The semaphore is never closed.
        let _turn = node.agreed.turn.acquire().await;
        node.agreed.amending.store(self.client.id, Relaxed);
        let draft = |node: &Node| {
            let (mut entries, result) = draft(node)?;
            acl::agreed::renew_default(node, &node.agreed.in_force(), &mut entries);
            config::edits::note_command(node, &mut entries);
            acl::agreed::add_roles(node, &node.agreed.in_force(), &mut entries);
            Ok((entries, result))
        };
        let result = amend(node, draft, || self.admit_again(was_on)).await;
        node.agreed.amending.store(Agreed::NOBODY, Relaxed);
        if let Some(own) = &self.account
            && !(node.acl.get(own.name())).is_some_and(|it| Arc::ptr_eq(&it, own))
        {
            node.clients.kill(&self.client);
        }
        result
    }

    /// Checks the client's rights again: its node may have learned of their loss since the command arrived.
    fn admit_again(&self, was_on: bool) -> Result<(), CommandError> {
        match &self.account {
            Some(account) if was_on && !account.user().is_on => Err(CommandError::line(
                "NOPERM this user was disabled while the command waited",
            )),
            Some(account) => {
                permissions::admit_again(&self.node, account, self.database, self.request.request())
            }
            None => Ok(()),
        }
    }
}

/// Puts the agreed entries in force. Blocks on the disk, and must not be called by two threads at once.
pub fn put_in_force(node: &Node, common: Arc<Common>) {
    let earlier = node.agreed.in_force();
    if common.revision > earlier.revision {
        acl::agreed::put_in_force(node, &common, &earlier);
        config::agreed::put_in_force(node, &common, &earlier);
        functions::agreed::put_in_force(node, &common, &earlier);
        for value in VALUES {
            let [new, old] =
                [&common, &earlier].map(|it| it.get(Topic::Setting, value.name().as_bytes()));
            if let Some(entry) = new.filter(|_| new != old) {
                value.put_in_force(node, entry);
            }
        }
        node.engine
            .set_sibling_databases(common.sibling_databases());
        node.note_metadata();
        node.agreed.set_in_force(common);
    }
}

/// Returns the changes that commands have made on this node alone, before its cluster agreed on such things.
pub fn unshared(node: &Node, common: &Common) -> Entries {
    let mut entries = Entries::new();
    if let Some(own) = node.agreed.own() {
        entries.extend(acl::agreed::changed_since(node, own));
        entries.extend(config::agreed::changed_since(node, own));
        entries.retain(|(topic, name), _| common.get(*topic, name).is_none());
        acl::agreed::add_roles(node, common, &mut entries);
    }
    let libraries = functions::agreed::unagreed(node, common);
    entries.extend(functions::agreed::entries(libraries));
    entries.extend(VALUES.iter().flat_map(|it| it.unagreed(node, common)));
    entries
}

/// Compares the agreed entries with the node's own files and flags, before it serves. Keeps their password, and warns
/// of users and settings that are not as they say.
pub fn compare_with_own(node: &Node) {
    // Without an agreement, whatever differs is a command's change that a restart has kept.
    let Some(own) = node.agreed.own().filter(|_| node.agreed.is_begun()) else {
        return;
    };
    acl::agreed::keep_own_password(node, own);
    // The differences may be edits that are about to take effect. `doctor` reports those that remain.
    if config::edits::is_edited(node) {
        return;
    }
    let users = acl::agreed::changed_since(node, own).into_keys();
    let (users, added): (Vec<_>, Vec<_>) =
        users.partition(|(_, name)| own.users.contains_key(name));
    if own.config.aclfile.is_some() && !added.is_empty() {
        let names = added
            .iter()
            .map(|(_, key)| Principal::of_key(key).to_string());
        tracing::warn!(
            "the cluster has users that this node's aclfile lacks (ACL LOAD deletes them, ACL SAVE adds them): {}",
            names.collect::<Vec<_>>().join(", ")
        );
    }
    let settings = config::agreed::changed_since(node, own).into_keys();
    let settings = settings.map(|(_, name)| format!("Setting '{}'", name.escape_ascii()));
    let users = users
        .iter()
        .map(|(_, key)| Principal::of_key(key).to_string());
    let names: Vec<String> = users.chain(settings).collect();
    if !names.is_empty() {
        tracing::warn!(
            "the cluster-wide configuration overrides this node's own files and flags (coterie-ctl config reset hands it back): {}",
            names.join(", ")
        );
    }
}
