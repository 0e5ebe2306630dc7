//! Finds the latest topology by asking a majority, without writing to the log.
//!
//! A leader that has lost its majority still appends what is proposed, and may commit that much later. A caller that
//! asks here first can refuse instead, and be sure that nothing was done.

use std::sync::Arc;

use openraft::ReadPolicy;
use tokio::time::{Instant, sleep, timeout};

use super::proposals::{ATTEMPT, Core, PAUSE};
use super::types::{TopologyAnswer, TopologyRequest};
use crate::topology::Topology;

impl Core {
    /// Returns a topology with all changes that were agreed before the call; `None` if no majority confirms one in time.
    pub(super) async fn latest(&self) -> Option<Arc<Topology>> {
        let began = Instant::now();
        let deadline = began + self.propose_within;
        let (mut hint, mut turn) = (None, 0);
        loop {
            let leader = hint.take().or_else(|| self.whom_to_ask(turn));
            turn += 1;
            let answer = match leader {
                Some(leader) if leader == self.node => self.confirm_here().await,
                Some(leader) => self.ask(leader, &TopologyRequest::Confirm, ATTEMPT).await,
                None => TopologyAnswer::NotLeader(None),
            };
            match answer {
                TopologyAnswer::Reported(epoch) => {
                    self.wait_for(epoch, deadline).await;
                    return Some(self.published.current()).filter(|known| known.epoch >= epoch);
                }
                TopologyAnswer::NotLeader(other) => hint = other.filter(|it| Some(*it) != leader),
                _ => {}
            }
            // An election is worth waiting for only if enough voters are there.
            let is_hopeless = began.elapsed() > self.election_max && self.misses_majority();
            if is_hopeless || Instant::now() >= deadline {
                return None;
            }
            sleep(PAUSE).await;
        }
    }

    /// Answers [`TopologyRequest::Confirm`].
    pub(super) async fn confirm_here(&self) -> TopologyAnswer {
        let confirmed = self.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        match timeout(self.election_max, confirmed).await {
            Ok(Ok(_)) => TopologyAnswer::Reported(self.published.current().epoch),
            _ => TopologyAnswer::NotLeader(self.leader()),
        }
    }

    fn misses_majority(&self) -> bool {
        let voters = self.status().voters;
        let is_gone = |voter: &&_| **voter != self.node && !(self.live)(**voter);
        2 * voters.iter().filter(is_gone).count() >= voters.len().max(1)
    }
}
