//! The state of a node whose cluster is linked to another region, as a primary or a standby.

#[cfg(test)]
mod model;
mod state;
pub mod transitions;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

pub use state::{Fork, LINK_USER, Link, Region, Rewind, Role};

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use coterie_config::Address;
use coterie_config::acl::{Account, Acl, PasswordHash, User};

/// The permissions of [`LINK_USER`].
const RULES: &[u8] = b"on ~* +coterie.region|peer +coterie.regionlink";

/// The outcome of a node's latest exchanges with the other side.
#[derive(Clone, Debug, Default)]
pub struct Contact {
    /// When the other side last answered, in Unix milliseconds; 0 if it has not.
    pub heard_ms: u64,
    /// The standby has all that the primary committed before this time by its own clock; 0 if unknown.
    pub applied_until_ms: u64,
    /// When the standby last reported a complete copy, in Unix milliseconds.
    pub complete_ms: u64,
    /// Why the latest exchange failed; empty if it did not.
    pub error: String,
    /// The same, as the other side reports it of its own connections.
    pub peer_error: String,
    /// The node that answered last, which is tried first.
    pub address: Option<Address>,
}

/// Serial numbers of `COTERIE.WAITREGION` requests.
#[derive(Clone, Copy, Default)]
pub struct Waits {
    pub latest: u64,
    /// The standby has all that was committed before this request.
    pub confirmed: u64,
}

#[derive(Default)]
struct Local {
    contact: Contact,
    max_lag_ms: u64,
}

/// The role in force on a node, and its contact with the other side.
pub struct Regional {
    state: watch::Sender<Option<Arc<Region>>>,
    local: Mutex<Local>,
    pub waits: watch::Sender<Waits>,
    is_standby: AtomicBool,
    /// Clients may write before this time, in Unix milliseconds. It is 0 only if the role forbids writes.
    writable_until_ms: AtomicU64,
}

impl Regional {
    pub(crate) fn new(max_lag_ms: u64) -> Self {
        Regional {
            state: watch::Sender::new(None),
            local: Mutex::new(Local {
                max_lag_ms,
                ..Local::default()
            }),
            waits: watch::Sender::new(Waits::default()),
            is_standby: AtomicBool::new(false),
            writable_until_ms: AtomicU64::new(u64::MAX),
        }
    }

    /// Returns the state; `None` if the cluster was never linked.
    pub fn state(&self) -> Option<Arc<Region>> {
        self.state.borrow().clone()
    }

    pub fn role(&self) -> Role {
        self.state().map_or(Role::Primary, |it| it.role)
    }

    pub fn watch(&self) -> watch::Receiver<Option<Arc<Region>>> {
        self.state.subscribe()
    }

    #[inline]
    pub fn is_standby(&self) -> bool {
        self.is_standby.load(Relaxed)
    }

    /// Returns whether the role forbids writes.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        self.refuses_writes(0)
    }

    /// Returns whether the role or the standby's lag forbids writes.
    #[inline(always)]
    pub fn refuses_writes(&self, now_ms: u64) -> bool {
        now_ms >= self.writable_until_ms.load(Relaxed)
    }

    pub fn contact(&self) -> Contact {
        self.local.lock().contact.clone()
    }

    pub fn update_contact(&self, update: impl FnOnce(&mut Contact)) {
        let mut local = self.local.lock();
        update(&mut local.contact);
        self.limit_writes(&local, self.state().as_deref());
    }

    pub(crate) fn set_max_lag(&self, max_lag_ms: u64) {
        let mut local = self.local.lock();
        local.max_lag_ms = max_lag_ms;
        self.limit_writes(&local, self.state().as_deref());
    }

    /// Puts a state in force.
    pub fn set_state(&self, region: Region) {
        let mut local = self.local.lock();
        let pairing = |it: &Region| (it.generation, it.link.as_ref().map(|link| link.id));
        if self.state().as_deref().map(pairing) != Some(pairing(&region)) {
            local.contact = Contact::default();
        }
        self.is_standby.store(region.role == Role::Standby, Relaxed);
        self.limit_writes(&local, Some(&region));
        self.state.send_modify(|state| *state = Some(region.into()));
    }

    fn limit_writes(&self, local: &Local, region: Option<&Region>) {
        let until_ms = match region {
            Some(region) if region.role != Role::Primary => 0,
            Some(region) if region.has_standby && local.max_lag_ms > 0 => {
                (local.contact.applied_until_ms).saturating_add(local.max_lag_ms)
            }
            _ => u64::MAX,
        };
        self.writable_until_ms.store(until_ms, Relaxed);
    }

    /// Returns an account for the other side, if these are its credentials.
    pub(crate) fn authenticate(
        &self,
        acl: &Acl,
        name: &[u8],
        password: &[u8],
    ) -> Option<Arc<Account>> {
        let state = self.state().filter(|_| name == LINK_USER.as_bytes())?;
        let secret = PasswordHash::of(state.link.as_ref()?.secret.as_bytes());
        let user = User::of_rules(acl.known(), RULES)?;
        (secret.matches(&PasswordHash::of(password))).then(|| acl.account(name, user).into())
    }
}
