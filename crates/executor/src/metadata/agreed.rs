//! The state of a node in its cluster's agreement on users, libraries and settings.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use coterie_cluster::topology::Common;
use coterie_config::Config;
use coterie_config::acl::{Acl, User};
use tokio::sync::{RwLock, RwLockReadGuard, Semaphore, watch};

use super::lease::MetadataLease;

/// The users and settings that a node's own files and flags gave it at the start.
pub struct Own {
    /// The users, by name.
    pub users: BTreeMap<Vec<u8>, Arc<User>>,
    /// The settings.
    pub config: Arc<Config>,
}

/// The agreed entries that a node has in force.
pub struct Agreed {
    in_force: watch::Sender<Arc<Common>>,
    own: OnceLock<Own>,
    /// Whether the node has begun to share its users and settings with a cluster.
    is_sharing: RwLock<bool>,
    /// Lets one client of this node amend at a time: all drafts from one revision but the first would be in vain.
    pub turn: Semaphore,
    /// Id of the client that has the turn. If it deletes its own user, it gets its reply before it is disconnected.
    pub amending: AtomicU64,
    pub lease: MetadataLease,
}

impl Default for Agreed {
    fn default() -> Self {
        Agreed {
            in_force: watch::Sender::default(),
            own: OnceLock::new(),
            is_sharing: RwLock::new(false),
            turn: Semaphore::new(1),
            amending: AtomicU64::new(Agreed::NOBODY),
            lease: MetadataLease::default(),
        }
    }
}

impl Agreed {
    /// The value of `amending` between turns.
    pub const NOBODY: u64 = u64::MAX;

    /// Whether commands change users, libraries and settings through the consensus, and not on this node alone.
    pub fn is_begun(&self) -> bool {
        self.in_force.borrow().is_begun()
    }

    /// Lets a command change users or settings on this node alone while the guard lives; `None` if it needs the consensus.
    pub fn lone_change(&self) -> Option<RwLockReadGuard<'_, bool>> {
        let guard = self.is_sharing.try_read().ok();
        guard.filter(|is_sharing| !**is_sharing && !self.is_begun())
    }

    /// Waits for such changes, and allows no more. An amendment that was drafted before one would undo it.
    pub async fn end_lone_changes(&self) {
        *self.is_sharing.write().await = true;
    }

    /// Returns the entries in force.
    pub fn in_force(&self) -> Arc<Common> {
        self.in_force.borrow().clone()
    }

    /// Notes that these entries are in force now.
    pub fn set_in_force(&self, common: Arc<Common>) {
        self.in_force.send_replace(common);
    }

    /// Waits until this revision or a later one is in force.
    pub async fn reached(&self, revision: u64) {
        let mut in_force = self.in_force.subscribe();
        // The sender lives as long as `self`.
        let _ = in_force.wait_for(|it| it.revision >= revision).await;
    }

    /// Notes the users and settings of the start, before anything else changes them.
    pub fn note_own(&self, acl: &Acl, config: Arc<Config>) {
        let users = acl.users();
        self.own.get_or_init(|| Own { users, config });
    }

    /// Returns the users and settings of the start.
    pub fn own(&self) -> Option<&Own> {
        self.own.get()
    }
}
