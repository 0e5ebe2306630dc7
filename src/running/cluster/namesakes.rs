//! Tells a node that has come back empty from one that only shares its name with a member, such as a load balancer's.
//!
//! The topology looks the same in both cases while that member is down. But a node can never meet its former self.

use std::sync::atomic::Ordering::Relaxed;

use super::{ClusterNode, is_connected};
use crate::aside::aside;
use crate::topology::{self, TopologyHandle};

impl ClusterNode {
    /// Returns whether this node has joined under the name of a member, and has never met a node of that name.
    pub(super) fn is_successor(&self) -> bool {
        self.is_successor.load(Relaxed)
    }

    /// Gives up the claim to another member's place for good if a node with this one's name is connected.
    pub(super) fn check_namesakes(&self) {
        if !self.is_successor() {
            return;
        }
        let current = self.topology.current();
        let mut namesakes = current.namesakes(self.own);
        let running = namesakes.find(|id| is_connected(&self.transport, *id));
        let Some(other) = running.filter(|_| self.is_successor.swap(false, Relaxed)) else {
            return;
        };
        tracing::warn!(
            %other,
            "another node has the same 'cluster-announce-hostname' and port, so neither is recognized if it comes back empty"
        );
        let directory = topology::directory(&self.node().config.load().dir);
        self.transport.runtime().spawn(async move {
            if let Err(error) = aside(move || TopologyHandle::forget_successor(&directory)).await {
                tracing::warn!(%error, "can't record that this node shares its name");
            }
        });
    }
}
