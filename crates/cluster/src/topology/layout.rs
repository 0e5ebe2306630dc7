//! The layout of a cluster: whether all partitions have the same replicas, so that they can share one leader.
//!
//! It is stored among the cluster-wide settings. A cluster without that entry has always been sharded, and may have members
//! that know no layouts.

use std::collections::BTreeSet;

use coterie_protocol::NodeId;

use super::{Entries, Topic, Topology};
use crate::config::{Layout, Redirect};

/// Name of the entry.
pub const NAME: &[u8] = b"layout";
/// Name of the setting that says whether clients are redirected.
pub const REDIRECT: &[u8] = b"redirect";

/// Returns the entries of an amendment that sets the layout.
pub fn entries(layout: Layout) -> Entries {
    Entries::from([((Topic::Setting, NAME.into()), layout.as_str().into())])
}

impl Topology {
    /// Returns whether a layout is stored, which shows that all members support layouts. From then on, older nodes are refused.
    pub fn uses_layouts(&self) -> bool {
        self.common.get(Topic::Setting, NAME).is_some()
    }

    /// Returns the layout that the operator has chosen.
    pub fn configured_layout(&self) -> Layout {
        let word = self.common.get(Topic::Setting, NAME);
        word.and_then(Layout::named).unwrap_or(Layout::Sharded)
    }

    /// Returns whether all partitions move in lockstep and should share a leader. A cluster that outgrows `auto` stays
    /// so until the planner spreads the partitions.
    pub fn wants_group(&self) -> bool {
        self.allows_single() && self.is_uniform()
    }

    fn is_uniform(&self) -> bool {
        self.placements.windows(2).all(|it| it[0] == it[1])
    }

    /// Returns whether partitions are yet to be gathered or spread, even if that is not planned yet.
    pub fn awaits_layout(&self, down: &BTreeSet<NodeId>) -> bool {
        match self.aims_at_single(down) {
            true => !self.is_uniform(),
            false => self.is_uniform() && self.can_spread(),
        }
    }

    /// Returns whether the sharded layout gives partitions to more than one leader.
    fn can_spread(&self) -> bool {
        let weights = Vec::from_iter(self.candidates().iter().map(|it| u64::from(it.weight)));
        let total: u64 = weights.iter().sum();
        let of_lighter = total - weights.iter().max().unwrap_or(&0);
        let partitions = self.placements.len() as u64;
        // With one replica, the share of light nodes may round down to nothing.
        let have_share = self.wanted_replicas() > 1 || of_lighter * partitions >= total;
        partitions > 1 && of_lighter > 0 && have_share
    }

    /// Returns whether the planner gives all partitions the same replicas, given the members that are down.
    pub fn aims_at_single(&self, down: &BTreeSet<NodeId>) -> bool {
        if self.configured_layout() != Layout::Auto {
            return self.allows_single();
        }
        let mut nodes = self.candidates();
        nodes.retain(|it| it.weight > 0);
        // A node that joins while another is down is taken for its replacement. But a failure never gathers partitions.
        if self.wants_group() {
            nodes.retain(|it| !down.contains(&it.node));
        }
        let counts = self.replica_counts();
        self.allows_single() && counts.iter().all(|replicas| nodes.len() <= *replicas)
    }

    /// Returns whether the layout is single, provided that there are few enough nodes.
    fn allows_single(&self) -> bool {
        match self.configured_layout() {
            Layout::Single => true,
            Layout::Sharded => false,
            _ => {
                let moved = Redirect::Moved.as_str().as_bytes();
                let redirects = self.common.get(Topic::Setting, REDIRECT) == Some(moved);
                // Eventually consistent databases have no use for a leader, and their coordinators should be spread.
                let mut policies = self.policies.values().chain([&self.default_policy]);
                !redirects && policies.any(|policy| !policy.merges())
            }
        }
    }

    /// Returns the change that sets the layout.
    #[cfg(feature = "testing")]
    pub fn layout_change(&self, layout: Layout) -> super::Change {
        super::Change::Amend(super::Amendment {
            id: self.common.revision,
            base: self.common.revision,
            entries: entries(layout),
        })
    }
}
