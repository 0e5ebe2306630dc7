//! Lets a follower answer a linearizable read of all partitions, by the rules F1 to F7 of its reads of keys.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_consensus::Committed;
use coterie_protocol::PartitionId;
use coterie_replication::Replication;
use coterie_replication::commit::waiters::Ticket;
use coterie_replication::linearizable::{Asked, Leader, ReadIndex};

use super::follower;
use crate::node::Node;
use crate::session::follower_reads::FollowerReads;
use crate::session::{Origin, Session};

/// Any partition stands for the group.
const FIRST: PartitionId = PartitionId(0);

/// A follower's replica of a group, which had every acknowledged write when this was made.
pub struct WholeReplica<'n> {
    node: &'n Node,
    replication: &'n Replication,
    index: Arc<ReadIndex>,
    transitions: u64,
}

impl<'n> WholeReplica<'n> {
    /// Returns the ticket for a client's read; `None` unless that is one for this node as a follower. The queries that have
    /// arrived together share it, until the leader has answered one of them (F1, F5).
    pub fn ticket(node: &Node, session: &mut Session) -> Option<Ticket> {
        let suits = Self::suits(node, session);
        if !suits
            || session
                .origin
                .client
                .has_queried_leader
                .swap(false, Relaxed)
        {
            session.follower_reads.interrupt();
        }
        let ticket = match session.follower_reads {
            FollowerReads::Queried(ticket) if suits => ticket,
            _ => node.others().filter(|_| suits)?.read_ticket(),
        };
        session.follower_reads = FollowerReads::Queried(ticket);
        Some(ticket)
    }

    /// Notes that a read with a ticket goes to the leader after all.
    pub fn decline(origin: &Origin) {
        origin.client.has_queried_leader.store(true, Relaxed);
    }

    fn suits(node: &Node, session: &Session) -> bool {
        let follows = |it: &&Arc<Replication>| matches!(it.leader(FIRST), Leader::Peer(_));
        let Some(replication) = node.others().filter(follows) else {
            return false;
        };
        let (routes, database) = (replication.routes(), session.origin.database);
        replication.linearizable.leaders.term(FIRST).is_grouped()
            && routes.is_one_keyspace(database)
            && routes.route(FIRST).is_local(&routes.policy(database))
            && !matches!(session.follower_reads, FollowerReads::Forwarded)
            && follower::suits(node, &routes, session, &node.config.load())
            && !follower::accepts_stale(&routes, session)
    }

    /// Waits for a read index. Returns `None` if the leader has to answer.
    pub async fn catch_up(node: &'n Node, ticket: Ticket) -> Option<Self> {
        let replication = node.others()?;
        let index = loop {
            let Leader::Peer(leader) = replication.leader(FIRST) else {
                return None;
            };
            match replication.read_index(&leader, ticket) {
                Asked::Answered(index) => break index,
                Asked::Pending => replication.await_read_index(leader, ticket).await,
                Asked::Unavailable => return None,
            }
        };
        // It may be of a later term than the ticket, in which the group has ended (F7).
        index.permit(FIRST).filter(|it| it.term.is_grouped())?;
        let replica = WholeReplica {
            node,
            replication,
            index,
            transitions: node.engine.store().transitions(),
        };
        replica.is_current().then_some(replica)
    }

    /// Returns a time in Unix milliseconds. Only the leader may answer for a key that has expired by then (F3).
    pub fn expired_until_ms(&self) -> u64 {
        self.index.expired_until_ms
    }

    /// Ends the read, and returns whether all that it may have seen is committed (F2).
    pub fn confirm(self) -> bool {
        let store = self.node.engine.store();
        let permit = |id| self.index.permit(id).map(|it| it.committed);
        let stays_committed = store.ids().all(|id| permit(id) == Some(Committed::All));
        let holds =
            (stays_committed || self.is_current()) && store.transitions() == self.transitions;
        (self.node.statistics.follower_reads).fetch_add(holds.into(), Relaxed);
        holds
    }

    fn is_current(&self) -> bool {
        self.replication.review_group();
        let (store, is_complete) = (
            self.node.engine.store(),
            self.replication.is_group_complete(),
        );
        !store.has_eventual_databases()
            && store.ids().all(|id| {
                let partition = store.lock_briefly(id);
                partition.is_some_and(|it| follower::is_permitted(&self.index, &it, is_complete))
            })
    }
}
