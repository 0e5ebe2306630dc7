//! Adds early replies to the model: a follower tells its client of a change before the leader knows it to be committed.

use std::collections::BTreeSet;

use super::{Fault, Partition, World};
use crate::{Committed, Permit};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct EarlyReplies {
    sent: u8,
    pub released: u8,
    in_stream: Option<Reply>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Reply {
    leader: usize,
    origin: usize,
    /// The length of the leader's log when it replied.
    offset: usize,
    permit: Permit,
    shown: BTreeSet<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// A leader sends a reply that depends on its whole history.
    Send { leader: usize, origin: usize },
    /// The origin releases the reply, or declines it.
    Receive,
}

impl Partition {
    pub(super) fn reply_steps(&self, world: &World) -> Vec<Step> {
        if world.replies.in_stream.is_some() {
            return vec![Step::Receive];
        }
        let may_send = |it: &usize| {
            world.replies.sent < self.early_replies && world.nodes[*it].replica.leads()
        };
        let sends = |leader| {
            let origins = (0..self.nodes).filter(move |it| *it != leader);
            origins.map(move |origin| Step::Send { leader, origin })
        };
        (0..self.nodes).filter(may_send).flat_map(sends).collect()
    }

    pub(super) fn reply(&self, world: &mut World, step: Step) -> Option<()> {
        let Step::Send { leader, origin } = step else {
            return self.receive_reply(world);
        };
        let is_quorum = |it: &Permit| {
            it.committed == Committed::All || self.fault == Fault::RepliesWithoutQuorum
        };
        let node = &world.nodes[leader];
        world.replies.in_stream = Some(Reply {
            leader,
            origin,
            offset: node.log.len(),
            permit: self.permit(world, leader, origin).filter(is_quorum)?,
            shown: node.history.iter().filter_map(|it| it.change).collect(),
        });
        world.replies.sent += 1;
        Some(())
    }

    fn receive_reply(&self, world: &mut World) -> Option<()> {
        let reply = world.replies.in_stream.take()?;
        let origin = &world.nodes[reply.origin];
        let has_arrived = origin.followed[reply.leader] >= reply.offset;
        (has_arrived || self.fault == Fault::ReplyOvertakesLog).then_some(())?;
        if reply.permit.is_current(&origin.replica) || self.fault == Fault::ReleasesOutOfSync {
            world.replies.released += 1;
            world.told.extend(reply.shown);
        }
        Some(())
    }
}
