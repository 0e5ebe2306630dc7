//! Whether a node can trust its users, functions and index definitions, or may have missed a change.
//!
//! While it holds a lease, no change is acknowledged without it. `src/running/cluster/metadata_lease.rs` renews the lease, and
//! `admission/metadata.rs` decides what is served without one.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;

use crate::node::Node;

/// How long a lease lasts from its request. All nodes must use the same value.
pub const LEASE_NS: u64 = 2_000_000_000;
/// Interval between requests for a lease.
pub const RENEW_EVERY_NS: u64 = LEASE_NS / 4;
/// A longer gap between two signs of life means that the process stood still.
const FROZEN_AFTER_NS: u64 = 2 * RENEW_EVERY_NS;
/// Time that a node has to connect to the others, after it has started or stood still.
const CONNECTED_WITHIN_NS: u64 = 1_000_000_000;
/// Time that a node has to learn what it has missed from those that are connected, and again to apply it.
const CAUGHT_UP_WITHIN_NS: u64 = 5_000_000_000;
/// Pause between the checks of a login that waits.
const LOGIN_PAUSE: Duration = Duration::from_millis(2);

/// How a node is connected to those that could renew its lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Contact {
    /// A majority of the voters is connected.
    #[default]
    Majority,
    /// A node has just connected, and is about to answer.
    Reconnecting,
    /// Too few voters are connected.
    Minority,
}

/// What a node knows about its metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MetadataState {
    /// It has every acknowledged change.
    Current,
    /// It is finding out what it has missed, or applying that.
    CatchingUp,
    /// It knows of a change, and has not applied it in time.
    Stale,
    /// It knows of no further change, but can't rule one out.
    Unconfirmed(Contact),
}

/// See the module. Times are those of [`now_ns`].
pub struct MetadataLease {
    until_ns: AtomicU64,
    renewal: Mutex<Renewal>,
}

#[derive(Default)]
struct Renewal {
    /// The process has run without a break between these two times.
    running_since_ns: u64,
    seen_running_ns: u64,
    /// Since when the node has known of a change that it lacks.
    behind_since_ns: Option<u64>,
    contact: Contact,
}

impl Renewal {
    fn note_running(&mut self, now: u64) {
        if now > self.seen_running_ns + FROZEN_AFTER_NS {
            self.running_since_ns = now;
        }
        self.seen_running_ns = self.seen_running_ns.max(now);
    }
}

impl Default for MetadataLease {
    /// Returns a lease without an end, since a node outside a cluster can miss nothing.
    fn default() -> Self {
        MetadataLease {
            until_ns: AtomicU64::new(u64::MAX),
            renewal: Mutex::default(),
        }
    }
}

impl MetadataLease {
    /// Ends the lease.
    pub fn expire(&self) {
        self.until_ns.store(0, Release);
    }

    /// Extends the lease: this node has all that a majority had when it was asked at this time.
    pub fn renew(&self, asked_ns: u64) {
        self.until_ns.fetch_max(asked_ns + LEASE_NS, Release);
        self.renewal
            .lock()
            .behind_since_ns
            .take_if(|it| *it <= asked_ns);
    }

    pub fn is_held(&self, now: u64) -> bool {
        now < self.until_ns.load(Acquire)
    }

    /// Notes what keeps the lease from being renewed, if anything. Must be called every [`RENEW_EVERY_NS`].
    pub fn report(&self, now: u64, contact: Contact, is_behind: bool) {
        let mut renewal = self.renewal.lock();
        renewal.note_running(now);
        renewal.contact = contact;
        renewal.behind_since_ns = is_behind.then_some(renewal.behind_since_ns.unwrap_or(now));
    }

    #[inline]
    pub(crate) fn state(&self, now: u64) -> MetadataState {
        match self.is_held(now) {
            true => MetadataState::Current,
            false => self.state_without_lease(now),
        }
    }

    #[cold]
    fn state_without_lease(&self, now: u64) -> MetadataState {
        let mut renewal = self.renewal.lock();
        // Requests do this too, so that their wait ends even if a script blocks the task that renews.
        renewal.note_running(now);
        let patience = match renewal.contact {
            Contact::Minority => CONNECTED_WITHIN_NS,
            Contact::Majority | Contact::Reconnecting => CAUGHT_UP_WITHIN_NS,
        };
        match renewal.behind_since_ns {
            _ if now < renewal.running_since_ns + patience => MetadataState::CatchingUp,
            Some(since) if now < since + CAUGHT_UP_WITHIN_NS => MetadataState::CatchingUp,
            Some(_) => MetadataState::Stale,
            // Requests wait for connected voters, but not for ever.
            None if renewal.contact == Contact::Majority
                && now >= self.until_ns.load(Acquire) + CAUGHT_UP_WITHIN_NS =>
            {
                MetadataState::Unconfirmed(Contact::Minority)
            }
            None => MetadataState::Unconfirmed(renewal.contact),
        }
    }
}

impl Node {
    pub(crate) fn metadata_state(&self) -> MetadataState {
        match self.others() {
            Some(_) => self.agreed.lease.state(now_ns()),
            None => MetadataState::Current,
        }
    }

    /// Returns whether this node has applied the newest users, functions, indexes and settings that it knows of. A change
    /// that is not acknowledged yet does not count. After a start or a freeze, the node asks the others first.
    pub(crate) fn has_current_metadata(&self) -> bool {
        !matches!(
            self.metadata_state(),
            MetadataState::CatchingUp | MetadataState::Stale
        )
    }

    /// Waits while this node catches up on its users. For logins that are not commands, and so pass no admission.
    pub async fn await_users(&self) {
        while self.metadata_state() == MetadataState::CatchingUp {
            // The box keeps the future of each HTTP request small.
            Box::pin(tokio::time::sleep(LOGIN_PAUSE)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MetadataState::*;
    use super::*;

    #[test]
    fn requests_wait_after_a_freeze_and_for_known_changes_but_not_for_a_lost_majority() {
        let (lease, at) = (MetadataLease::default(), |tick| tick * RENEW_EVERY_NS);
        let states = |ticks: std::ops::Range<u64>, is_behind| {
            let mut states = Vec::from_iter(ticks.map(|tick| {
                lease.report(at(tick), Contact::Minority, is_behind);
                lease.state(at(tick))
            }));
            states.dedup();
            states
        };
        let alone = Unconfirmed(Contact::Minority);
        lease.expire();
        lease.renew(at(10));
        assert_eq!(states(10..20, false), [Current, alone]);
        assert_eq!(states(30..40, false), [CatchingUp, alone]);
        assert_eq!(states(40..60, true), [CatchingUp, Stale]);
        lease.renew(at(60));
        assert_eq!(states(60..70, true), [Current, CatchingUp]);
    }

    #[test]
    fn voters_that_are_connected_but_grant_no_lease_count_as_lost() {
        let (lease, at) = (MetadataLease::default(), |tick| tick * RENEW_EVERY_NS);
        lease.expire();
        lease.renew(at(20));
        let mut states = Vec::from_iter((0..40).map(|tick| {
            lease.report(at(tick), Contact::Majority, false);
            lease.state(at(tick))
        }));
        states.dedup();
        let [waiting, refused] = [Contact::Majority, Contact::Minority].map(Unconfirmed);
        assert_eq!(states, [Current, waiting, refused]);
    }
}
