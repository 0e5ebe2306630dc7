//! Brings pub/sub frames to other nodes: directly, or through a third node while a link is cut (R15).
//!
//! A cut is noticed only after a while, and a connection that breaks loses what was in it. So frames are numbered, and
//! the latest ones are repeated whenever the route to a node changes. The receiver drops those that it has had.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_cluster::transport::{Link, Service};
use coterie_protocol::NodeId;
use coterie_protocol::internal::envelope::{Envelope, Leg};
use coterie_replication::peers::NodeSet;
use coterie_replication::{Peer, Replication};

/// How long frames are kept: several times as long as it takes to notice a cut.
const KEPT_FOR: Duration = Duration::from_secs(1);
/// Limit of the memory of kept frames, in bytes.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// The nodes that a frame is for.
#[derive(Clone, Copy, Default)]
pub(super) struct Receivers {
    pub all: NodeSet,
    /// Those of them that learn the same from this node's log, unless the link to them is cut.
    pub followers: NodeSet,
}

/// The connection on which frames for a node leave.
#[derive(Clone)]
struct Route {
    link: Arc<Link>,
    connected_since: Instant,
}

impl Route {
    fn over(peer: &Peer) -> Option<Route> {
        let link = peer.link()?;
        let connected_since = link.status().connected_since?;
        Some(Route {
            link,
            connected_since,
        })
    }

    fn is(&self, other: &Route) -> bool {
        Arc::ptr_eq(&self.link, &other.link) && self.connected_since == other.connected_since
    }

    fn is_detour_to(&self, peer: &Peer) -> bool {
        self.link.peer() != peer.id
    }

    /// Sends a frame, if it is for the peer. Returns whether nothing was lost.
    fn send(&self, to: &Peer, frame: &Kept, is_repeated: bool) -> bool {
        let Receivers { all, followers } = frame.receivers;
        let (leg, receivers) = match self.is_detour_to(to) {
            true => (Leg::To(to.id), all),
            false => (Leg::Direct, all & !followers),
        };
        if receivers & to.bit() == 0 {
            return true;
        }
        let envelope = Envelope {
            leg,
            number: frame.number,
            is_repeated,
            frame: &frame.bytes,
        };
        let sent = self.link.send(Service::PubSub, &envelope.encode());
        if let Err(error) = sent {
            tracing::debug!(peer = %to.id, %error, "a pub/sub frame could not be sent");
        }
        sent.is_ok()
    }
}

struct Kept {
    number: u64,
    at: Instant,
    receivers: Receivers,
    bytes: Vec<u8>,
}

impl Kept {
    fn memory(&self) -> usize {
        size_of::<Kept>() + self.bytes.capacity()
    }
}

/// The routes to other nodes, and the latest frames.
#[derive(Default)]
pub(super) struct Detours {
    routes: HashMap<NodeId, Route>,
    /// Number of the last frame.
    number: u64,
    kept: VecDeque<Kept>,
    kept_bytes: usize,
    /// Send time of the last frame that was dropped for lack of room; cleared after `KEPT_FOR`.
    overflowed_at: Option<Instant>,
    /// Nodes that may have missed an invalidation, and have yet to be told to clear their clients' caches.
    missed: NodeSet,
}

impl Detours {
    /// Continues the numbering above that of earlier runs of this node, which ended before this time.
    pub fn begin_life(&mut self, life_ms: u64) {
        self.number = self.number.max(life_ms << 20);
    }

    /// Returns whether frames for a node go straight to it.
    pub fn is_direct(&self, peer: &Peer) -> bool {
        let route = self.routes.get(&peer.id);
        route.is_some_and(|route| !route.is_detour_to(peer))
    }

    /// Sends a frame. Returns the receivers for which it could not be queued.
    pub fn send(&mut self, peers: &[Arc<Peer>], receivers: Receivers, bytes: Vec<u8>) -> NodeSet {
        self.number += 1;
        let frame = Kept {
            number: self.number,
            at: Instant::now(),
            receivers,
            bytes,
        };
        let mut unsent = 0;
        for peer in peers.iter().filter(|peer| peer.bit() & receivers.all != 0) {
            let route = self.routes.get(&peer.id);
            if !route.is_some_and(|route| route.send(peer, &frame, false)) {
                unsent |= peer.bit();
            }
        }
        self.kept_bytes += frame.memory();
        self.kept.push_back(frame);
        while self.kept_bytes > KEPT_BYTES_MAX {
            self.overflowed_at = self.forget_first();
        }
        unsent
    }

    /// Notes nodes that have missed an invalidation. [`Detours::steer`] returns them once their route has room.
    pub(crate) fn note_missed(&mut self, nodes: NodeSet) {
        self.missed |= nodes;
    }

    /// Drops the oldest frame. Returns when it was sent.
    fn forget_first(&mut self) -> Option<Instant> {
        let first = self.kept.pop_front()?;
        self.kept_bytes -= first.memory();
        if self.kept.is_empty() {
            self.kept.shrink_to(16);
        }
        Some(first.at)
    }

    /// Chooses the route to each member, and repeats the latest frames on new routes. Returns the members that may
    /// have missed invalidations and can be sent a frame now. It returns each once, unless that is noted again.
    pub fn steer(&mut self, replication: &Replication) -> NodeSet {
        let (peers, routes) = (replication.peers.all(), replication.routes());
        let members = &routes.topology.members;
        let others = || (peers.iter().skip(1)).filter(|peer| members.contains_key(&peer.id));
        self.routes.retain(|id, _| members.contains_key(id));
        let (mut with_room, mut is_in_doubt) = (0, false);
        for peer in others() {
            let before = self.routes.get(&peer.id);
            let route = self.choose(peer, others());
            if let Some(route) = route.filter(|route| !before.is_some_and(|it| it.is(route))) {
                let repeated = self.kept.iter().all(|frame| route.send(peer, frame, true));
                if !repeated || self.overflowed_at.is_some() {
                    self.missed |= peer.bit();
                }
                self.routes.insert(peer.id, route);
            }
            let link = self.routes.get(&peer.id).map(|route| &route.link);
            if link.is_some_and(|link| link.is_up() && link.has_room()) {
                with_room |= peer.bit();
            }
            // Also while `failure-timeout-ms` tolerates the silence, which may be for longer than frames are kept.
            is_in_doubt |= link.is_some_and(|link| !link.is_responsive());
        }
        // Frames for a silent node may have to be repeated, however long it takes to find another route.
        if !is_in_doubt {
            self.overflowed_at.take_if(|at| at.elapsed() > KEPT_FOR);
            while (self.kept.front()).is_some_and(|first| first.at.elapsed() > KEPT_FOR) {
                self.forget_first();
            }
        }
        let due = self.missed & with_room;
        self.missed &= !due;
        due
    }

    fn choose<'p>(&self, to: &Peer, thirds: impl Iterator<Item = &'p Arc<Peer>>) -> Option<Route> {
        let direct = Route::over(to);
        // A node that only stalls still gets what is in its connection, unless later frames overtake that.
        let would_lose = direct.is_some() && self.overflowed_at.is_some() && self.is_direct(to);
        if to.is_live() || !to.is_out_of_reach() || would_lose {
            return direct;
        }
        let mut live = thirds.filter(|third| third.is_live());
        live.find_map(|third| Route::over(third)).or(direct)
    }
}

/// The number of the last frame from one node.
#[derive(Default)]
pub(super) struct Arrivals(Option<u64>);

impl Arrivals {
    /// Returns whether a frame is new. Repetitions before the first new frame may have reached this node before it
    /// restarted.
    pub fn admit(&mut self, envelope: &Envelope<'_>) -> bool {
        let is_new = match self.0 {
            Some(last) => envelope.number > last,
            None => !envelope.is_repeated,
        };
        if is_new {
            self.0 = Some(envelope.number);
        }
        is_new
    }
}

/// Sends an envelope on to its receiver.
pub(super) fn pass_on(replication: &Replication, (from, to): (NodeId, NodeId), sent: Envelope<'_>) {
    let route = replication.peers.find(to).and_then(|to| Route::over(&to));
    if let Some(route) = route {
        let leg = Leg::From(from);
        // Delivery is at most once.
        let _ = (route.link).send(Service::PubSub, &Envelope { leg, ..sent }.encode());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_admitted_once_and_not_after_a_later_one() {
        let mut arrivals = Arrivals::default();
        let mut admit = |number, is_repeated| {
            arrivals.admit(&Envelope {
                leg: Leg::Direct,
                number,
                is_repeated,
                frame: &[],
            })
        };
        assert!(!admit(4, true), "the last run of this node may have had it");
        assert!(admit(5, false));
        assert!(!admit(5, true) && admit(6, true) && admit(8, false));
        assert!(!admit(6, false) && !admit(7, false), "the link has healed");
    }

    #[test]
    fn kept_frames_are_bounded() {
        let mut detours = Detours::default();
        for bytes in [
            10,
            KEPT_BYTES_MAX / 2,
            KEPT_BYTES_MAX / 2,
            2 * KEPT_BYTES_MAX,
        ] {
            detours.send(&[], Receivers::default(), vec![0; bytes]);
            assert!(detours.kept_bytes <= KEPT_BYTES_MAX);
        }
        assert!(detours.kept.is_empty() && detours.overflowed_at.is_some());
    }
}
