//! Finds out and changes whether one node leads all partitions.

use super::Cluster;
use crate::error::Result;

impl Cluster<'_> {
    /// Returns whether transactions may span partitions, which they can't in an eventually consistent database.
    pub fn spans_partitions(&self) -> bool {
        let policy = self.ask(self.members()[0], "COTERIE.POLICY GET 0");
        !policy.is_ok_and(|it| it.contains("consistency available"))
    }

    /// Returns whether the options leave the layout to the seed.
    pub fn may_change_layout(&self) -> bool {
        self.options.nodes > 1 && self.options.set.iter().all(|(name, _)| name != "layout")
    }

    pub fn has_one_leader(&self) -> bool {
        let is_single = |info: String| {
            info.contains("cluster_layout:single") && info.contains("cluster_layout_state:stable")
        };
        self.options.nodes == 1
            || self.probes.len() == 1
            || self
                .ask(self.members()[0], "CLUSTER INFO")
                .is_ok_and(is_single)
    }

    /// Begins a change of the layout, without waiting for its end.
    pub fn set_layout(&mut self, layout: &str) -> Result {
        self.note(format_args!("the layout becomes {layout}"));
        self.wait_for("a change of the layout", |cluster| {
            cluster
                .ask(
                    cluster.members()[0],
                    &format!("COTERIE.LAYOUT SET {layout}"),
                )
                .map(drop)
        })
    }
}
