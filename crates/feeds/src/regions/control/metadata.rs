//! The users, function libraries, indexes and policies that a standby copies. They are in no partition, and so in no feed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::Policy;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::metadata::indexes::{Catalog, Lexicon};
use coterie_executor::node::Node;
use coterie_protocol::DatabaseId;
use serde::{Deserialize, Deserializer, Serialize};
use sha2::{Digest, Sha256};

use super::storage::latest;
use super::{ControlError, Refusal, run};

/// The internal command that puts metadata in force. Its argument is the standby's epoch and the metadata.
pub const ADOPT: &str = "coterie.regionmetadata";
/// Largest size of users and libraries. They must fit in one reply, and in a cluster's agreement.
const BYTES_MAX: usize = 15 << 20;

/// Changes whenever a node's metadata does. Different nodes have different ones.
pub(super) type Fingerprint = [u8; 32];

#[derive(Serialize, Deserialize)]
pub struct Metadata {
    fingerprint: Fingerprint,
    /// The rules of each user and role by its key, with hashes in place of passwords.
    pub users: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The code of each library.
    pub libraries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// `None` for a standalone server, where they have no effect.
    pub policies: Option<Policies>,
    /// Earlier versions end their message before it, and ignore it in ours.
    #[serde(deserialize_with = "empty_if_absent")]
    pub indexes: Catalog,
    /// Likewise.
    #[serde(deserialize_with = "empty_if_absent")]
    pub lexicon: Lexicon,
    /// Whether the data is that of an unfinished restore. Likewise.
    #[serde(deserialize_with = "empty_if_absent")]
    pub is_restoring: bool,
}

fn empty_if_absent<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

#[derive(Serialize, Deserialize)]
pub struct Policies {
    pub default: Policy,
    pub databases: BTreeMap<DatabaseId, Policy>,
    pub with_siblings: Vec<DatabaseId>,
}

impl Policies {
    pub fn of(node: &Node) -> Option<Policies> {
        // A seal can be in force sooner than the routes of a policy that was agreed before it.
        let topology = node.cluster()?.agreed_topology();
        topology.has_grown().then(|| Policies {
            default: topology.default_policy,
            databases: topology.policies.clone(),
            with_siblings: topology.common.sibling_databases().iter().collect(),
        })
    }

    /// Returns the policies with which a cluster can follow a standalone server, whose changes can't be merged.
    pub fn linearizable(mut self) -> Policies {
        let all = self.databases.values_mut().chain([&mut self.default]);
        for policy in all.filter(|it| it.merges()) {
            *policy = Policy {
                replicas: policy.replicas,
                durability: policy.durability,
                ..Policy::default()
            };
        }
        self.with_siblings.clear();
        self
    }
}

impl Metadata {
    /// Returns the latest metadata of this side, unless it has the fingerprint.
    pub(super) async fn unless(
        node: &Node,
        known: Fingerprint,
    ) -> Result<Option<Metadata>, ControlError> {
        if Metadata::without_code(node).fingerprint == known {
            return Ok(None);
        }
        // A node that is behind would give a deleted user back to the standby.
        latest(node).await?;
        let (mut metadata, libraries) = (Metadata::without_code(node), node.functions.libraries());
        metadata.libraries = libraries
            .iter()
            .map(|it| (it.name.clone(), it.code.to_vec()))
            .collect();
        let all = metadata.users.iter().chain(&metadata.libraries);
        match all.map(|(name, value)| name.len() + value.len()).sum() {
            0..=BYTES_MAX => Ok(Some(metadata)),
            _ => Err(Refusal::TooLarge(BYTES_MAX >> 20).into()),
        }
    }

    /// Leaves out the libraries, whose IDs stand for their code in the fingerprint.
    fn without_code(node: &Node) -> Metadata {
        let users = node
            .acl
            .users()
            .into_iter()
            .map(|(name, user)| (name, user.rules()));
        let (users, policies) = (BTreeMap::from_iter(users), Policies::of(node));
        let libraries = Vec::from_iter(node.functions.libraries().iter().map(|it| it.id));
        let search = node.indexes.metadata();
        let (indexes, lexicon) = (
            Catalog::clone(&search.catalog),
            Lexicon::clone(&search.lexicon),
        );
        let is_restoring = node.is_restoring.load(Relaxed);
        let all = (
            &node.run_id,
            &users,
            libraries,
            &policies,
            &indexes,
            &lexicon,
            is_restoring,
        );
        Metadata {
            fingerprint: Sha256::digest(encode(&all)).into(),
            indexes,
            lexicon,
            is_restoring,
            users,
            libraries: BTreeMap::new(),
            policies,
        }
    }
}

/// Puts the primary's metadata in force on the standby of an epoch, and notes its fingerprint.
pub(super) async fn adopt(
    node: &Arc<Node>,
    epoch: u64,
    metadata: Option<&Metadata>,
    known: &mut Fingerprint,
) -> Result<(), ControlError> {
    if let Some(metadata) = metadata {
        run(node, &[ADOPT.as_bytes(), &encode(&(epoch, metadata))]).await?;
        *known = metadata.fingerprint;
    }
    Ok(())
}
