//! The failure detector: SWIM with suspicion and refutation (Das, Gupta, Motivala: "SWIM: Scalable
//! Weakly-consistent Infection-style Process Group Membership Protocol", 2002), by the crate foca.
//!
//! A plain state machine: time and datagrams go in, datagrams and states come out.

use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::NodeId;
use foca::{
    AccumulatingRuntime, Config, Foca, Member, NoCustomBroadcast, OwnedNotification,
    PeriodicParams, PostcardCodec, State, Timer,
};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

use super::Liveness;

/// Interval at which [`Detector::advance`] must be called.
pub const TICK: Duration = Duration::from_millis(20);
/// Maximum time that one call of [`Detector::advance`] accounts for: a process that was suspended must not take that
/// time for silence of its peers.
const LONGEST_STEP: Duration = Duration::from_millis(100);
/// Maximum size of a message, in bytes: with our header and those of UDP and IPv6 it fits into an Ethernet frame.
pub const LARGEST_DATAGRAM: usize = 1300;
/// Maximum size of a state that [`Detector::merge`] accepts, in bytes.
const LARGEST_STATE: usize = 1 << 20;

/// Interval between probes. Each probe pings one member.
const PROBE_PERIOD: Duration = Duration::from_millis(200);
/// Time after which other members are asked to ping a member that has not answered (indirect probe).
const PROBE_TIMEOUT: Duration = Duration::from_millis(80);
/// Time that a suspected member has to refute the suspicion, in clusters of up to [`SUSPICION_SIZE`] nodes. Larger
/// clusters allow more, as gossip takes longer there.
const SUSPICION: Duration = Duration::from_millis(1400);
const SUSPICION_SIZE: f64 = 64.0;
/// Interval at which updates are gossiped to [`GOSSIP_TO`] members, while there are any.
const GOSSIP_PERIOD: Duration = Duration::from_millis(100);
const GOSSIP_TO: usize = 3;
/// Interval between announcements to all members that are not known to be alive. Every [`ANNOUNCE_PERIOD`], one other
/// member gets an announcement too.
const GREETING_PERIOD: Duration = Duration::from_millis(500);
const ANNOUNCE_PERIOD: Duration = Duration::from_secs(10);
/// How long a down member is remembered. Afterwards it may return with the same incarnation.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

/// If this node is declared down again within this time after it refuted that, its new incarnation was too low.
const STREAK: Duration = Duration::from_secs(2);
/// Maximum growth of the incarnation in one refutation.
const LARGEST_STEP: u64 = 1 << 32;

const fn count(value: usize) -> NonZeroUsize {
    NonZeroUsize::new(value).expect("a constant that is not zero")
}

/// Identity of one run of a node in SWIM. The incarnation is higher than in all earlier runs, so that a restarted node
/// supersedes what others knew of it. It also grows when the node has to refute that it is down.
/// This is SWIM's own counter, not the [`Incarnation`](coterie_protocol::Incarnation) of the node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    node: NodeId,
    incarnation: u64,
}

impl foca::Identity for Identity {
    type Addr = NodeId;

    /// Disables foca's automatic renewal. It would renew once for each message from members that know this node by a
    /// much higher incarnation. [`Detector::return_to_life`] renews instead.
    fn renew(&self) -> Option<Self> {
        None
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.incarnation > adversary.incarnation
    }
}

/// Failure detector of one node: tracks which members are alive.
pub struct Detector {
    foca: Foca<Identity, PostcardCodec, StdRng, NoCustomBroadcast>,
    effects: AccumulatingRuntime<Identity>,
    /// Pending timers, by due time (on the clock `awake`) and the order in which they were set.
    timers: BTreeMap<(Duration, u64), Timer<Identity>>,
    timers_set: u64,
    /// Time passed to the latest call of [`Detector::advance`].
    now: Option<Duration>,
    /// Clock of the timers: time during which this process was running, not suspended.
    awake: Duration,
    /// Factor by which that clock is slow.
    slowdown: f64,
    greet_at: Duration,
    members: BTreeSet<NodeId>,
    left: bool,
    /// Whether other members consider this node down.
    is_down: bool,
    /// Latest growth of the incarnation. `returned_at` is the time of it.
    step: u64,
    returned_at: Duration,
}

impl Detector {
    /// Creates a detector without members. `incarnation` should be higher than in all earlier runs of the node; `seed`
    /// determines the order in which members are probed.
    pub fn new(node: NodeId, incarnation: u64, seed: u64) -> Detector {
        let identity = Identity { node, incarnation };
        let random = StdRng::seed_from_u64(seed);
        Detector {
            foca: Foca::new(identity, config(1), random, PostcardCodec),
            effects: AccumulatingRuntime::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            now: None,
            awake: Duration::ZERO,
            slowdown: 1.0,
            greet_at: Duration::ZERO,
            members: BTreeSet::new(),
            left: false,
            is_down: false,
            step: 1,
            returned_at: Duration::ZERO,
        }
    }

    /// Returns the incarnation by which other members know this run of the node.
    pub fn incarnation(&self) -> u64 {
        self.foca.identity().incarnation
    }

    /// Replaces the set of members. Messages from and about other nodes are ignored. The set may contain this node
    /// itself.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        let own = self.foca.identity().node;
        let members: BTreeSet<_> = members.into_iter().filter(|node| *node != own).collect();
        if members == self.members {
            return;
        }
        let gone: Vec<_> = (self.foca.iter_members())
            .filter(|member| !members.contains(&member.id().node))
            .map(|member| Member::new(*member.id(), member.incarnation(), State::Down))
            .collect();
        self.members = members;
        let told = self
            .foca
            .apply_many(gone.into_iter(), false, &mut self.effects);
        note(told);
        note(self.foca.set_config(config(self.members.len() + 1)));
        self.greet_at = self.awake;
        self.settle();
    }

    /// Stretches all timers until an indirect probe has time for its two round trips. foca can't change its periods while it
    /// runs, so its clock slows down instead.
    pub(crate) fn set_round_trip(&mut self, time: Duration) {
        self.slowdown = 1.0 + (time * 2).div_duration_f64(PROBE_PERIOD - PROBE_TIMEOUT);
    }

    /// Advances the clock to `now` and runs the timers that are due. Must be called every [`TICK`]; `now` is the time
    /// of any monotonic clock.
    pub fn advance(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.now.unwrap_or(now));
        self.awake += passed.min(LONGEST_STEP).div_f64(self.slowdown);
        self.now = Some(now);
        while let Some(entry) = self.timers.first_entry() {
            if entry.key().0 > self.awake {
                break;
            }
            let timer = entry.remove();
            note(self.foca.handle_timer(timer, &mut self.effects));
            self.settle();
        }
        if self.is_down && !self.left {
            self.return_to_life();
        }
        if self.awake >= self.greet_at && !self.left {
            self.greet_at = self.awake + GREETING_PERIOD;
            self.greet();
        }
    }

    /// Refutes that this node is down, with an incarnation above the highest that it has heard of for itself. That may
    /// not be enough, as others may remember a higher one that they have not told. So the growth doubles with each
    /// refutation that follows soon.
    fn return_to_life(&mut self) {
        self.is_down = false;
        let own = *self.foca.identity();
        self.step = match self.awake < self.returned_at + STREAK {
            true => (self.step * 2).min(LARGEST_STEP),
            false => 1,
        };
        self.returned_at = self.awake;
        let identity = Identity {
            incarnation: self.heard().max(own.incarnation).saturating_add(self.step),
            ..own
        };
        note(self.foca.change_identity(identity, &mut self.effects));
        self.settle();
    }

    /// Returns the highest incarnation of this node that others have reported, or 0.
    fn heard(&self) -> u64 {
        let own = self.foca.identity().node;
        let known = self.foca.iter_membership_state().map(|member| member.id());
        let heard = known.filter(|id| id.node == own);
        heard.map(|id| id.incarnation).max().unwrap_or(0)
    }

    /// Announces this node to all members that are not known to be alive.
    fn greet(&mut self) {
        let states = self.states();
        for (node, state) in states {
            if matches!(state, Liveness::Unknown | Liveness::Down) {
                self.greet_one(node);
            }
        }
    }

    /// Announces this node to a member whose link has just come up.
    pub fn reachable(&mut self, node: NodeId) {
        if self.members.contains(&node) && !self.left {
            self.greet_one(node);
        }
    }

    fn greet_one(&mut self, node: NodeId) {
        // An announcement is accepted whatever incarnation the receiver has.
        let anyone = Identity {
            node,
            incarnation: 0,
        };
        note(self.foca.announce(anyone, &mut self.effects));
        self.settle();
    }

    /// Handles a message from the detector of another member.
    pub fn receive(&mut self, from: NodeId, message: &[u8]) {
        if self.members.contains(&from) && !self.left {
            note(self.foca.handle_data(message, &mut self.effects));
            self.settle();
        }
    }

    /// Returns everything that this node knows of the members, for [`merge`](Self::merge) on another node. Must be sent
    /// over the link, as it may be too large for a datagram.
    pub fn state(&self) -> Vec<u8> {
        let own = Member::alive(*self.foca.identity());
        let known: Vec<_> = std::iter::once(&own)
            .chain(self.foca.iter_membership_state())
            .collect();
        postcard::to_vec(&known).unwrap_or_default()
    }

    /// Merges the [`state`](Self::state) of another member. Ignores states that are malformed or from other nodes.
    pub fn merge(&mut self, from: NodeId, state: &[u8]) {
        if !self.members.contains(&from) || self.left || state.len() > LARGEST_STATE {
            return;
        }
        let known: Vec<Member<Identity>> = match postcard::from_bytes(state) {
            Ok(known) => known,
            Err(error) => return tracing::debug!(%error, "ignored a malformed membership state"),
        };
        let own = self.foca.identity().node;
        let known = known.into_iter().filter(|member| {
            let node = member.id().node;
            node == own || self.members.contains(&node)
        });
        note(self.foca.apply_many(known, true, &mut self.effects));
        self.settle();
        // Others ignore messages of an incarnation below the one that they know.
        self.is_down |= self.heard() > self.incarnation();
    }

    /// Queues the announcement that this node leaves. The detector sends nothing afterwards.
    pub fn leave(&mut self) {
        if !std::mem::replace(&mut self.left, true) {
            note(self.foca.leave_cluster(&mut self.effects));
            self.settle();
        }
    }

    /// Schedules the timers that foca has requested, and checks whether it reports this node as down.
    fn settle(&mut self) {
        while let Some((after, timer)) = self.effects.to_schedule() {
            self.timers_set += 1;
            let due = (self.awake + after, self.timers_set);
            self.timers.insert(due, timer);
        }
        // The states of other members are read in `states` instead.
        while let Some(notification) = self.effects.to_notify() {
            self.is_down |= matches!(notification, OwnedNotification::Defunct);
        }
    }

    /// Returns the next message to send and its receiver, or `None`.
    pub(crate) fn outgoing(&mut self) -> Option<(NodeId, Bytes)> {
        loop {
            let (to, message) = self.effects.to_send()?;
            debug_assert!(message.len() <= LARGEST_DATAGRAM);
            // Gossip of a member with a newer or older topology may name nodes that are no members here.
            if self.members.contains(&to.node) {
                return Some((to.node, message));
            }
        }
    }

    /// Returns the state of every member except this node.
    pub fn states(&self) -> BTreeMap<NodeId, Liveness> {
        let mut states: BTreeMap<_, _> = (self.members.iter())
            .map(|node| (*node, Liveness::Unknown))
            .collect();
        for member in self.foca.iter_membership_state() {
            if let Some(state) = states.get_mut(&member.id().node) {
                *state = match member.state() {
                    State::Alive => Liveness::Up,
                    State::Suspect => Liveness::Suspect,
                    State::Down => Liveness::Down,
                };
            }
        }
        states
    }
}

/// Returns foca's settings for a cluster of `nodes` nodes.
fn config(nodes: usize) -> Config {
    let nodes = nodes.max(1) as f64;
    let patience = (nodes.ln() / SUSPICION_SIZE.ln()).max(1.0);
    // Gossip reaches all nodes in O(log n) rounds; the factor makes up for lost messages.
    let transmissions = (4.0 * (nodes + 1.0).log2()).clamp(6.0, 255.0) as u8;
    let periodic = |frequency, members| {
        Some(PeriodicParams {
            frequency,
            num_members: count(members),
        })
    };
    Config {
        probe_period: PROBE_PERIOD,
        probe_rtt: PROBE_TIMEOUT,
        num_indirect_probes: count(3),
        max_transmissions: NonZeroU8::new(transmissions).unwrap_or(NonZeroU8::MAX),
        suspect_to_down_after: SUSPICION.mul_f64(patience),
        remove_down_after: Some(REMEMBERED),
        max_packet_size: count(LARGEST_DATAGRAM),
        notify_down_members: true,
        periodic_announce: periodic(ANNOUNCE_PERIOD, 1),
        // Done by `greet`, which needs no connected state.
        periodic_announce_to_down_members: None,
        periodic_gossip: periodic(GOSSIP_PERIOD, GOSSIP_TO),
    }
}

/// Logs an error of foca. No error needs handling: a bad message is ignored, a timer fires again.
fn note(result: Result<(), foca::Error>) {
    if let Err(error) = result {
        tracing::debug!(%error, "membership");
    }
}
