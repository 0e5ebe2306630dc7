//! Tracks which nodes are alive, and nothing else: the topology decides which nodes hold data.
//!
//! The [`Detector`]'s verdict on a member is combined with the state of this node's own link to it: see [`judge`].

mod detector;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use coterie_protocol::NodeId;
use tokio::sync::watch;

pub use detector::{Detector, LARGEST_DATAGRAM, TICK};

use coterie_base::supervision::supervised;

use crate::transport::{Service, Ticks, Transport};

/// A member that was heard on its link within this time is not down, whatever others report. It guarantees that a
/// killed node is down within this time, and that a node that is unresponsive for less never is.
pub const SILENCE: Duration = Duration::from_secs(2);
/// Interval at which the whole state is sent to one random member over its link.
const STATE_PERIOD: Duration = Duration::from_secs(10);

/// Whether a member is alive, from this node's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Liveness {
    /// It responds.
    Up,
    /// Some member got no answer from it lately, and it has not refuted the suspicion yet.
    Suspect,
    /// It does not respond, or has left.
    Down,
    /// Nothing is known of it yet, or it is not a member.
    Unknown,
}

/// The state of every member except this node.
pub type States = Arc<BTreeMap<NodeId, Liveness>>;

/// Membership service of a running node: runs the [`Detector`] over the transport and publishes the members' states.
pub struct Membership {
    transport: Arc<Transport>,
    detector: Mutex<Detector>,
    started: Instant,
    states: watch::Sender<States>,
}

impl Membership {
    /// Starts to monitor these members, which may include this node. `incarnation` should be higher than in all earlier
    /// runs of this node. Runs on the transport's thread until the result is dropped. The transport's handler must
    /// forward its events: see [`datagram`](Self::datagram), [`received`](Self::received) and
    /// [`link_changed`](Self::link_changed).
    pub fn resume(
        transport: Arc<Transport>,
        incarnation: u64,
        members: impl IntoIterator<Item = NodeId>,
    ) -> Arc<Membership> {
        let mut detector = Detector::new(transport.node(), incarnation, rand::random());
        detector.set_members(members);
        let runtime = transport.runtime();
        let membership = Arc::new(Membership {
            states: watch::channel(Arc::new(detector.states())).0,
            transport,
            detector: Mutex::new(detector),
            started: Instant::now(),
        });
        let running = Arc::downgrade(&membership);
        let activity = membership.transport.activity().clone();
        runtime.spawn(supervised("membership", move || {
            run(running.clone(), activity.ticks(TICK))
        }));
        membership
    }

    /// Returns the incarnation by which other members know this run of the node. It grows when they have considered it
    /// down.
    pub fn incarnation(&self) -> u64 {
        self.detector.lock().incarnation()
    }

    /// Returns the state of a member. It is [`Liveness::Up`] for this node itself, and [`Liveness::Unknown`] for nodes
    /// that are not members.
    pub fn state(&self, node: NodeId) -> Liveness {
        if node == self.transport.node() {
            return Liveness::Up;
        }
        let states = self.states.borrow();
        states.get(&node).copied().unwrap_or(Liveness::Unknown)
    }

    /// Returns a receiver of all members' states that is notified whenever one changes.
    pub fn watch(&self) -> watch::Receiver<States> {
        self.states.subscribe()
    }

    /// Replaces the set of members with that of a new topology.
    pub fn set_members(&self, members: impl IntoIterator<Item = NodeId>) {
        self.detector.lock().set_members(members);
        self.refresh();
    }

    /// Announces to the others that this node leaves. The transport must be stopped afterwards.
    pub fn leave(&self) {
        self.detector.lock().leave();
        self.send_outgoing();
    }

    /// Handles a datagram. To be called by the handler's `datagram`.
    pub fn datagram(&self, from: NodeId, payload: &[u8]) {
        self.detector.lock().receive(from, payload);
        self.send_outgoing();
    }

    /// Handles a message of [`Service::Membership`]. To be called by the handler's `received`.
    pub fn received(&self, from: NodeId, body: &[u8]) {
        self.detector.lock().merge(from, body);
        self.send_outgoing();
    }

    /// Handles a link that went up or down. To be called by the handler's `link_changed`.
    pub fn link_changed(&self, peer: NodeId, up: bool) {
        if up {
            self.detector.lock().reachable(peer);
            self.send_state(peer);
            self.send_outgoing();
        }
        self.refresh();
    }

    fn tick(&self, state_sent_at: &mut Instant) {
        self.detector
            .lock()
            .set_round_trip(self.transport.round_trips(1));
        self.detector.lock().advance(self.started.elapsed());
        self.send_outgoing();
        self.refresh();
        if state_sent_at.elapsed() >= STATE_PERIOD {
            *state_sent_at = Instant::now();
            let links = self.transport.links();
            if !links.is_empty() {
                let chosen = rand::random_range(0..links.len());
                self.send_state(links[chosen].peer());
            }
        }
    }

    /// Returns whether the detector and the links agree on every member.
    fn is_settled(&self) -> bool {
        let states = self.detector.lock().states();
        states.into_iter().all(|(node, state)| {
            let is_linked = self.transport.link(node).is_some_and(|link| link.is_up());
            state != Liveness::Suspect && is_linked == (state == Liveness::Up)
        })
    }

    fn send_state(&self, to: NodeId) {
        let state = self.detector.lock().state();
        if let Some(link) = self.transport.link(to) {
            // A lost state is made up for by the next one.
            let _ = link.send(Service::Membership, &state);
        }
    }

    fn send_outgoing(&self) {
        loop {
            let Some((to, message)) = self.detector.lock().outgoing() else {
                return;
            };
            if let Err(error) = self.transport.send_datagram(to, &message) {
                tracing::trace!(peer = %to, %error, "membership message not sent");
            }
        }
    }

    /// Publishes the members' states and logs those that changed.
    fn refresh(&self) {
        let mut states = self.detector.lock().states();
        for (node, state) in &mut states {
            let link = self.transport.link(*node);
            *state = judge(*state, link.and_then(|link| link.overdue_for()));
        }
        self.states.send_if_modified(|published| {
            if **published == states {
                return false;
            }
            for (node, state) in &states {
                let before = published.get(node).unwrap_or(&Liveness::Unknown);
                if state != before {
                    self.tell(*node, *state);
                }
            }
            *published = Arc::new(states);
            true
        });
    }
}

impl Membership {
    /// Logs a node's new state with its address, as an id alone says little to operators.
    fn tell(&self, node: NodeId, state: Liveness) {
        let link = self.transport.link(node);
        let address = link.map(|link| tracing::field::display(link.address()));
        match state {
            Liveness::Up => tracing::info!(peer = %node, address, "node is up"),
            Liveness::Suspect => {
                tracing::warn!(peer = %node, address, "node is suspected to be down")
            }
            Liveness::Down => tracing::warn!(peer = %node, address, "node is down"),
            Liveness::Unknown => {
                tracing::info!(peer = %node, address, "the state of a node is unknown")
            }
        }
    }
}

/// Drives the detector. It counts only a part of an idle node's long ticks, and so probes less often.
async fn run(running: Weak<Membership>, mut timer: Ticks) {
    let (mut state_sent_at, mut is_settled) = (Instant::now(), false);
    loop {
        timer.tick_fast_if(!is_settled).await;
        let Some(membership) = running.upgrade() else {
            return;
        };
        membership.tick(&mut state_sent_at);
        is_settled = membership.is_settled();
    }
}

/// Combines the detector's state of a member (`said`) with the time since anything was received on its link (`silent`;
/// `None` without a connection).
///
/// When a process dies its connections are closed at once, but they stay open while it is merely busy: so a suspect
/// without a connection is down. And a member that was heard on its link within [`SILENCE`] is not down, even if others
/// can't reach it.
pub fn judge(said: Liveness, silent: Option<Duration>) -> Liveness {
    match (said, silent) {
        (Liveness::Suspect, None) => Liveness::Down,
        (Liveness::Down, Some(silent)) if silent < SILENCE => Liveness::Suspect,
        (said, _) => said,
    }
}
