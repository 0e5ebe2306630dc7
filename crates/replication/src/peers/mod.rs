//! The nodes this one exchanges data with.
//!
//! | module | its one job |
//! | --- | --- |
//! | `peer`, `progress` | one node, and how far it has followed this node's log |
//! | `lacking` | in which partitions a peer is out of sync |
//! | `neighbors` | which peers get lease requests and frequent pings |
//! | `hearing`, `silence` | which peers are heard |
//! | `grace` | how much longer they may take with a large value or a long command |
//! | `staleness` | whether this node has fallen behind the topology |

pub mod grace;
pub(crate) mod hearing;
pub mod lacking;
pub(crate) mod neighbors;
pub(crate) mod peer;
pub(crate) mod progress;
pub(crate) mod silence;
pub(crate) mod staleness;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use coterie_base::lock::Mutex;
use coterie_cluster::topology::ADMITTED_MAX;
use coterie_protocol::NodeId;
pub use peer::{NodeSet, Peer};
pub use progress::Progress;

/// Requests that need a node which has not been heard for longer are refused at once.
const AWAITED_FOR: Duration = Duration::from_millis(500);

/// Most nodes a process can ever have known, itself included: the bits of a [`NodeSet`].
pub(crate) const PEERS_MAX: usize = ADMITTED_MAX;

/// The bit of this node itself.
pub const OWN: NodeSet = 1;

/// All nodes this process has known since its start.
pub struct Peers {
    all: ArcSwap<Vec<Arc<Peer>>>,
    adding: Mutex<()>,
    /// Those of the first 64 that were live at the last look, so that requests need not ask each link.
    were_live: AtomicU64,
}

impl Peers {
    /// Only this node.
    pub fn new(own: NodeId) -> Self {
        Peers {
            all: ArcSwap::from_pointee(vec![Arc::new(Peer::new(own, 0))]),
            adding: Mutex::new(()),
            were_live: AtomicU64::new(0),
        }
    }

    /// This node.
    pub fn own(&self) -> Arc<Peer> {
        self.all.load()[0].clone()
    }

    /// All of them; this node is the first.
    pub fn all(&self) -> Arc<Vec<Arc<Peer>>> {
        self.all.load_full()
    }

    /// All of them, for a moment: see [`Peers::all`].
    pub fn load(&self) -> impl Deref<Target = Arc<Vec<Arc<Peer>>>> {
        self.all.load()
    }

    /// The node with this id, if it is known.
    pub fn find(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.all.load().iter().find(|peer| peer.id == id).cloned()
    }

    /// The node with this id, which is known from now on. `None` when there have been too many.
    pub(crate) fn get_or_add(&self, id: NodeId) -> Option<Arc<Peer>> {
        if let Some(peer) = self.find(id) {
            return Some(peer);
        }
        let _adding = self.adding.lock();
        let all = self.all.load_full();
        if let Some(peer) = all.iter().find(|peer| peer.id == id) {
            return Some(peer.clone());
        }
        if all.len() >= PEERS_MAX {
            return None;
        }
        let peer = Arc::new(Peer::new(id, all.len()));
        let mut grown = Vec::clone(&all);
        grown.push(peer.clone());
        self.all.store(Arc::new(grown));
        Some(peer)
    }

    /// Has calls sent whose thread has held that back.
    pub fn wake_links(&self) {
        for peer in self.all.load().iter().skip(1) {
            peer.link.load().iter().for_each(|link| link.wake());
        }
    }

    /// Notes which of them are heard. To be called now and then, and when a link has changed.
    pub fn look(&self) {
        let live = self.those_of(NodeSet::MAX, |peer| {
            peer.is_live() && !peer.is_out_of_reach()
        });
        self.were_live.store(live as u64, Ordering::Relaxed);
    }

    /// Returns `true` only if all of a set were live at the last look.
    #[inline]
    pub fn were_live(&self, set: NodeSet) -> bool {
        set & !NodeSet::from(self.were_live.load(Ordering::Relaxed)) == 0
    }

    /// Those of a set that are connected.
    pub fn connected(&self, set: NodeSet) -> NodeSet {
        self.those_of(set, Peer::is_connected)
    }

    /// Those of a set that are connected, and can acknowledge writes of this node.
    pub(crate) fn acknowledging(&self, set: NodeSet) -> NodeSet {
        self.those_of(set, |peer| {
            peer.index == 0 || peer.is_connected() && !peer.is_stale()
        })
    }

    /// Those of a set that are connected, and are worth waiting for.
    pub fn in_reach(&self, set: NodeSet) -> NodeSet {
        self.those_of(set, |peer| {
            peer.is_connected() && peer.silent_for() < AWAITED_FOR
        })
    }

    /// The most bytes of records that are under way to a node that is there: others wait behind them.
    pub fn under_way(&self) -> usize {
        let all = self.all.load();
        let under_way = all.iter().skip(1).filter_map(|peer| {
            let linearizable = peer.linearizable.under_way();
            let bytes = peer.under_way.load(Ordering::Relaxed) + linearizable;
            (bytes > 0 && peer.is_connected()).then_some(bytes)
        });
        under_way.max().unwrap_or(0)
    }

    fn those_of(&self, set: NodeSet, has: fn(&Peer) -> bool) -> NodeSet {
        let all = self.all.load();
        let chosen = all.iter().filter(|peer| peer.bit() & set != 0 && has(peer));
        chosen.fold(0, |chosen, peer| chosen | peer.bit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_get_a_bit_each_and_keep_it() {
        let peers = Peers::new(NodeId([0; 20]));
        let mut bits = OWN;
        for number in 1..PEERS_MAX as u8 {
            let peer = peers.get_or_add(NodeId([number; 20])).unwrap();
            assert_eq!(bits & peer.bit(), 0);
            bits |= peer.bit();
            assert_eq!(peers.get_or_add(peer.id).unwrap().index, peer.index);
        }
        assert_eq!(bits, NodeSet::MAX);
        assert!(peers.get_or_add(NodeId([255; 20])).is_none());
        assert_eq!(peers.connected(NodeSet::MAX), OWN);
    }
}
