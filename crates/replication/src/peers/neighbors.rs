//! Chooses the nodes that get this node's lease requests, heartbeats and frequent pings.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::peers::NodeSet;
use crate::{Peer, Replication};

/// A peer that is silent for longer, beyond a round trip, has missed a ping.
const PROMPT_WITHIN: Duration = Duration::from_millis(20);

impl Replication {
    /// Returns the nodes that share a partition with this one, or have one that it still leads after a move.
    pub(crate) fn neighbors(&self) -> NodeSet {
        let (routes, led) = (self.routes(), self.linearizable.leaders.led());
        match routes.wants_group() && routes.neighbors != 0 {
            true => routes.neighbors,
            false => led.fold(routes.neighbors, |all, id| {
                all | routes.route(id).all_holders()
            }),
        }
    }

    /// Returns the followers of leaders that owe this node a reply and have missed a ping, without this node's neighbors. They
    /// may be idle, and would notice that too late. A neighbor can have such followers, too.
    pub(crate) fn followers_of_silent(&self) -> NodeSet {
        let (routes, peers) = (self.routes(), self.peers.all());
        let limit = PROMPT_WITHIN + self.transport.round_trips(1) + self.transport.tolerance();
        let is_silent = |peer: &Peer| {
            (peer.link()).is_some_and(|it| it.silent_for() > Some(limit) && it.has_calls())
        };
        let silent = peers.iter().filter(|it| is_silent(it));
        let led = silent.flat_map(|peer| {
            (routes.partitions()).filter(move |(id, _)| self.is_leader(*id, peer))
        });
        led.fold(0, |all, (_, route)| all | route.all_holders()) & !routes.neighbors
    }

    /// Sets whether this node has to notice even the short pauses of nodes that share no partition with it. To be repeated
    /// now and then, since those don't keep it awake.
    pub fn watch_all(&self, is_wanted: bool) {
        if self.watches_all.swap(is_wanted, Relaxed) != is_wanted {
            self.choose_watched();
        }
        let routes = self.routes();
        if is_wanted && routes.topology.members.len() > routes.neighbors.count_ones() as usize {
            self.transport.activity().keep_awake();
        }
    }

    pub(crate) fn choose_watched(&self) {
        let (neighbors, watches_all) = (self.routes().neighbors, self.watches_all.load(Relaxed));
        for peer in self.peers.all().iter() {
            if let Some(link) = peer.link() {
                link.set_watched(watches_all || peer.bit() & neighbors != 0);
            }
        }
    }
}
