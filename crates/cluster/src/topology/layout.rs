//! The layout of a cluster: whether all partitions have the same replicas, so that they can share one leader.
//!
//! It is stored among the cluster-wide settings. A cluster without that entry has always been sharded, and may have members
//! that know no layouts.

use std::collections::BTreeSet;

use coterie_config::{Layout, Redirect};
use coterie_protocol::NodeId;

use super::{Entries, MemberState, Topic, Topology};

/// Name of the entry.
pub const NAME: &[u8] = b"layout";
/// Name of the setting that says whether clients are redirected.
pub const REDIRECT: &[u8] = b"redirect";

/// Name of an entry that versions before 0.1.16 have stored when they sharded by themselves. It has no effect.
pub const OUTGROWN: &[u8] = b"layout-outgrown";
/// Name of the entry with which the operator of a cluster from before 0.1.15 has asked for few replica sets.
pub const FEW_SETS: &[u8] = b"layout-few-sets";
/// Name of the entry with which a cluster from before 0.1.16 heeds `cluster-enabled no` in the sharded layout too.
pub const HIDDEN_SHARDS: &[u8] = b"layout-hidden-shards";

/// The data format of the first version whose clusters have few replica sets from the start.
const FEW_SETS_FORMAT: u32 = 15;

/// Returns the entries of an amendment that sets the layout.
pub fn entries(layout: Layout) -> Entries {
    Entries::from([((Topic::Setting, NAME.into()), layout.as_str().into())])
}

impl Topology {
    /// Returns whether a layout is stored.
    pub fn uses_layouts(&self) -> bool {
        self.common.get(Topic::Setting, NAME).is_some()
    }

    /// Returns the layout that the operator has chosen.
    pub fn configured_layout(&self) -> Layout {
        let word = self.common.get(Topic::Setting, NAME);
        word.and_then(Layout::named).unwrap_or(Layout::Sharded)
    }

    /// Returns whether all partitions move in lockstep and should share a leader. A cluster that is to be sharded stays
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
            false => {
                self.is_uniform() && self.can_spread()
                    || self.limits_replica_sets() && self.has_many_sets()
            }
        }
    }

    /// Returns whether partitions may move only to make fewer replica sets. An upgraded cluster waits for its operator.
    pub(super) fn limits_replica_sets(&self) -> bool {
        self.common.get(Topic::Setting, FEW_SETS).is_some()
            || self
                .finalized()
                .is_some_and(|it| it.created.format() >= FEW_SETS_FORMAT)
    }

    fn has_many_sets(&self) -> bool {
        let sets = BTreeSet::from_iter(
            self.placements
                .iter()
                .map(|it| BTreeSet::from_iter(&it.replicas)),
        );
        let nodes = self.candidates().iter().filter(|it| it.weight > 0).count();
        sets.len() > nodes.max(1)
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
        // A cluster that is sharded stays so: its data may not fit on one node.
        self.allows_single() && (self.is_uniform() || !self.has_spares(down))
    }

    /// Returns whether there are more nodes than replicas, so that sharding would make room.
    pub fn has_spares(&self, down: &BTreeSet<NodeId>) -> bool {
        let mut nodes = self.candidates();
        nodes.retain(|it| it.weight > 0);
        let count = match self.wants_group() {
            // A node that joins while another is down is taken for its replacement.
            true => nodes.iter().filter(|it| !down.contains(&it.node)).count(),
            // Neither a failure nor its healing gathers partitions.
            false => nodes.len() + self.drained_by_healing(),
        };
        self.replica_counts().iter().any(|it| count > *it)
    }

    /// Returns the number of members that will be used again if they return.
    fn drained_by_healing(&self) -> usize {
        let members = self.healed_nodes().filter_map(|id| self.members.get(&id));
        members
            .filter(|it| it.state == MemberState::Draining)
            .count()
    }

    /// Returns whether a cluster from before 0.1.16 heeds `cluster-enabled no`. Sharded ones have ignored it, and the
    /// example file of early versions had that line.
    pub fn can_be_hidden(&self) -> bool {
        self.configured_layout() != Layout::Sharded
            || self.common.get(Topic::Setting, HIDDEN_SHARDS).is_some()
    }

    /// Returns why the cluster has its layout, or is changing to it. The text has no colon, for `CLUSTER INFO`.
    pub fn layout_reason(&self) -> &'static str {
        match self.configured_layout() {
            Layout::Single => "it is set to single",
            Layout::Sharded => "it is set to sharded",
            _ if self.redirects() => "clients are redirected",
            _ if !self.allows_single() => "all databases are eventually consistent",
            _ if !self.has_spares(&BTreeSet::new()) => "there are no more nodes than replicas",
            _ if self.is_uniform() => "it shards only on command",
            _ => "it was sharded before, and has more nodes than replicas",
        }
    }

    fn redirects(&self) -> bool {
        self.common.get(Topic::Setting, REDIRECT) == Some(Redirect::Moved.as_str().as_bytes())
    }

    /// Returns whether the settings and policies leave room for the single layout.
    fn allows_single(&self) -> bool {
        match self.configured_layout() {
            Layout::Single => true,
            Layout::Sharded => false,
            _ => {
                // Eventually consistent databases have no use for a leader, and their coordinators should be spread.
                let mut policies = self.policies.values().chain([&self.default_policy]);
                !self.redirects() && policies.any(|policy| !policy.merges())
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
