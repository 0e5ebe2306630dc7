//! Replaces a standby's users, function libraries, indexes and policies by those of its primary.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::try_offload;
use coterie_cluster::topology::Entries;
use coterie_config::acl::Dialect;
use coterie_config::acl::file::Users;
use coterie_executor::cluster::Proposal;
use coterie_executor::consensus::{Drafted, LoneTurn, agree_for_node, change, refusal};
use coterie_executor::metadata::indexes::SearchMetadata;
use coterie_executor::metadata::restore::RESTORING;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, catalog};
use coterie_feeds::regions::control::metadata::{Metadata, Policies};
use coterie_feeds::regions::control::{Refusal, catch_up, users};
use coterie_lua::functions::Libraries;
use coterie_protocol::DatabaseId;

use crate::functions::{self, ACCEPTED_WITHIN, compile_library};
use crate::{acl, config};

/// Size up to which entries share an amendment.
const AMENDMENT_BYTES: usize = 1 << 20;

pub(super) fn adopt(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (epoch, metadata) = postcard::from_bytes(call.request.arg(1))
        .map_err(|_| CommandError::err("the metadata is malformed"))?;
    Ok(call.defer_ok(adopt_all(call.node.clone(), epoch, metadata)))
}

async fn adopt_all(node: Arc<Node>, epoch: u64, mut metadata: Metadata) -> CommandResult {
    let search = SearchMetadata::new(take(&mut metadata.indexes), take(&mut metadata.lexicon));
    adopt_indexes(&node, epoch, search).await?;
    adopt_restoring(&node, epoch, metadata.is_restoring).await?;
    let (policies, own) = (metadata.policies.take(), node.clone());
    let wanted = try_offload(move || Wanted::of(&own, epoch, &metadata)).await;
    let wanted = wanted.map_err(CommandError::err)??;
    // A change of roles needs this turn too.
    if let Some(turn) = LoneTurn::take(&node).await? {
        return turn.run(move |node| wanted.apply_here(node)).await?;
    }
    while agree_for_node(&node, |node| wanted.draft(node)).await? {}
    match policies.or_else(|| Policies::of(&node).map(Policies::linearizable)) {
        Some(policies) => adopt_policies(&node, &policies).await,
        None => Ok(()),
    }
}

async fn adopt_indexes(node: &Arc<Node>, epoch: u64, wanted: SearchMetadata) -> CommandResult {
    if node.indexes.metadata() == wanted {
        return Ok(());
    }
    catalog::change(node, move |node, present| {
        present.clone_from(&wanted);
        check_epoch(node, epoch)
    })
    .await
}

async fn adopt_restoring(node: &Arc<Node>, epoch: u64, wanted: bool) -> CommandResult {
    if node.is_restoring.load(Relaxed) == wanted {
        return Ok(());
    }
    let edit = |present: &mut bool| {
        *present = wanted;
        check_epoch(node, epoch)
    };
    change(node, &RESTORING, edit).await.map(drop)
}

/// Checks that the role has not changed since the metadata was asked for.
fn check_epoch(node: &Node, epoch: u64) -> CommandResult {
    match node.region.state().is_some_and(|it| it.epoch == epoch) {
        true => Ok(()),
        false => Err(CommandError::err(Refusal::Superseded)),
    }
}

/// The users and libraries that the standby of an epoch is to have.
struct Wanted {
    epoch: u64,
    users: Users,
    libraries: Libraries,
}

impl Wanted {
    /// Parses the users, and compiles the libraries that differ. This may take long.
    fn of(node: &Node, epoch: u64, metadata: &Metadata) -> Result<Wanted, CommandError> {
        let mut users = Users::new();
        for (name, rules) in &metadata.users {
            users.insert(name.clone(), acl::agreed::user_of(node, name, rules));
        }
        users::keep_own_password(node, &mut users);
        let (present, mut libraries) = (node.functions.libraries(), Libraries::default());
        for (name, code) in &metadata.libraries {
            let library = match present.get(name).filter(|it| it.code[..] == code[..]) {
                Some(library) => library.clone(),
                None => compile_library(code, ACCEPTED_WITHIN)?.into(),
            };
            libraries.add(library, false).map_err(CommandError::err)?;
        }
        Ok(Wanted {
            epoch,
            users,
            libraries,
        })
    }

    /// Replaces libraries, unless the role has changed. Equal ones stay, so that they don't count as changes.
    fn replace(&self, node: &Node, libraries: &mut Libraries) -> CommandResult {
        check_epoch(node, self.epoch)?;
        let present = take(libraries);
        for wanted in self.libraries.iter() {
            let equal = present
                .get(&wanted.name)
                .filter(|it| it.code == wanted.code);
            libraries
                .add(equal.unwrap_or(wanted).clone(), false)
                .map_err(CommandError::err)?;
        }
        Ok(())
    }

    /// Applies them to a standalone server. Blocks on the disk.
    fn apply_here(self, node: &Node) -> CommandResult {
        node.functions
            .change(node.now_ms(), |all| self.replace(node, all))?;
        acl::replace_users(node, self.users, Dialect::Redis8);
        let saved = node.functions.keep().and_then(|()| users::save(node));
        config::edits::report_alone(node);
        saved.map_err(|error| {
            CommandError::err(format_args!(
                "Can't save the primary's users and functions: {error}"
            ))
        })
    }

    /// Drafts an amendment, and says whether more differences remain.
    fn draft(&self, node: &Node) -> Drafted<bool> {
        let changes = node
            .functions
            .draft(node.now_ms(), |all| self.replace(node, all))?;
        let (mut entries, present) = (functions::agreed::entries(changes), node.acl.users());
        let gone = present
            .keys()
            .filter(|name| !self.users.contains_key(*name));
        entries.extend(gone.map(|name| acl::agreed::deletion(name)));
        for (name, user) in &self.users {
            if present
                .get(name)
                .is_none_or(|it| it.rules() != user.rules())
            {
                entries.extend([acl::agreed::entry(name, user, b"")]);
            }
        }
        let (count, mut bytes, mut first) = (entries.len(), 0, Entries::new());
        for (key, value) in entries {
            bytes += key.1.len() + value.len();
            if first.is_empty() || bytes <= AMENDMENT_BYTES {
                first.insert(key, value);
            }
        }
        let has_more = first.len() < count;
        Ok((first, has_more))
    }
}

/// Changes policies in such an order that a database with siblings is always eventually consistent.
async fn adopt_policies(node: &Arc<Node>, wanted: &Policies) -> CommandResult {
    let (Some(cluster), Some(own)) = (node.cluster(), Policies::of(node)) else {
        return Ok(());
    };
    set_siblings(node, &own.with_siblings, &wanted.with_siblings, false).await?;
    let mut proposals = Vec::new();
    for database in BTreeSet::from_iter(own.databases.keys().chain(wanted.databases.keys())) {
        let policy = wanted.databases.get(database).unwrap_or(&wanted.default);
        if own.databases.get(database) != Some(policy) {
            proposals.push(Proposal::SetPolicy(*database, *policy));
        }
    }
    if own.default != wanted.default {
        proposals.push(Proposal::SetDefaultPolicy(wanted.default));
    }
    // A linearizable change that arrives in an eventually consistent database costs a new copy.
    if !proposals.is_empty() && node.region_link.status().is_complete {
        let _behind = catch_up(node).await;
    }
    for proposal in proposals {
        cluster.propose(proposal).await.map_err(refusal)?;
    }
    set_siblings(node, &wanted.with_siblings, &own.with_siblings, true).await
}

async fn set_siblings(
    node: &Node,
    databases: &[DatabaseId],
    except: &[DatabaseId],
    keeps: bool,
) -> CommandResult {
    for &database in databases {
        if !except.contains(&database) {
            agree_for_node(node, |node| {
                Ok((node.agreed.in_force().with_siblings(database, keeps), ()))
            })
            .await?;
        }
    }
    Ok(())
}
