//! Confirms that this node was the leader when it wrote or read.

use std::sync::Arc;

use coterie_replication::Replication;
use tokio::time::Instant;

use crate::clients::outstanding::{Led, Outstanding, Read};
use crate::forward::linearizable::{REPLACED_WITHIN, execute_again};
use crate::node::Node;
use crate::reply::Edit;
use crate::session::Origin;

/// Returns whether nothing stands against sending replies that wait only for commits.
pub fn is_committed(replication: &Replication, outstanding: &Outstanding) -> bool {
    let mut conditions = outstanding.barrier.conditions().iter();
    conditions.all(|condition| replication.waiters.is_met(condition))
        && (outstanding.led.iter()).all(|led| is_settled(replication, led))
        && !outstanding.messages.are_awaited
}

/// Returns whether acknowledgements of a change are known to count.
pub(crate) fn is_settled(replication: &Replication, led: &Led) -> bool {
    (replication.linearizable.leaders).is_settled(led.partition, led.term, led.end)
}

/// Returns whether this node led long enough that acknowledgements of its changes count.
pub(crate) async fn are_settled(replication: &Replication, all: &[Led], deadline: Instant) -> bool {
    for led in all {
        let change = (led.partition, led.term, led.end);
        if !is_settled(replication, led) && !replication.is_settled(change, deadline).await {
            return false;
        }
    }
    true
}

/// Returns the reads for which this node can't confirm its lease, without which a leader may not answer alone (R8).
pub(crate) async fn unconfirmed(
    replication: &Arc<Replication>,
    reads: Vec<Read>,
    deadline: Instant,
) -> Vec<Read> {
    // Replicas give no leases while a large value keeps them silent.
    let deadline = deadline + replication.peers.own().overtime();
    let mut unconfirmed = Vec::new();
    for read in reads {
        let partition = read.subject.partition;
        let is_sure = match read.term {
            Some(term) => replication.confirm_lease(partition, term, deadline).await,
            None => false,
        };
        if !is_sure {
            unconfirmed.push(read);
        }
    }
    unconfirmed
}

/// Executes reads again, unless their replies are among the corrections already.
pub(crate) async fn repeat_reads(
    node: &Arc<Node>,
    origin: &Origin,
    mut reads: Vec<Read>,
    mut deadline: Instant,
    edits: &mut Vec<Edit>,
) {
    let find = |read: &Read| edits.binary_search_by_key(&read.reply.start, |it| it.0.start);
    reads.retain(|read| find(read).is_err());
    if !origin.forwarded && origin.tries == 0 {
        // The wait for the lease may have used up all of their time.
        deadline = deadline.max(Instant::now() + REPLACED_WITHIN);
    }
    for read in reads {
        let request = (&read.request, read.operation);
        let reply = execute_again(node, origin, request, deadline).await;
        edits.push((read.reply, reply.bytes));
    }
}
