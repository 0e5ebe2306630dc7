//! Confirms that this node was the leader when it wrote or read.

use std::sync::Arc;

use tokio::time::Instant;

use crate::executor::forward::linearizable::execute_again;
use crate::executor::session::Origin;
use crate::node::Node;
use crate::node::outstanding::{Led, Outstanding, Read};
use crate::replication::Replication;

/// Returns whether nothing stands against sending replies that wait only for commits.
pub fn is_committed(replication: &Replication, outstanding: &Outstanding) -> bool {
    let is_settled = |led: &Led| {
        replication
            .ordered
            .leaders
            .is_settled(led.partition, led.term, led.end)
    };
    let mut conditions = outstanding.barrier.conditions().iter();
    conditions.all(|condition| replication.waiters.is_met(condition))
        && outstanding.led.iter().all(is_settled)
        && !outstanding.messages.are_awaited
}

/// Returns whether this node led long enough that acknowledgements of its changes count.
pub(crate) async fn are_settled(replication: &Replication, all: &[Led], deadline: Instant) -> bool {
    for led in all {
        let change = (led.partition, led.term, led.end);
        let is_known = replication
            .ordered
            .leaders
            .is_settled(led.partition, led.term, led.end);
        if !is_known && !replication.is_settled(change, deadline).await {
            return false;
        }
    }
    true
}

/// Makes sure that this node led when it read. Reads for which it did not are executed again.
pub(crate) async fn confirm_reads(
    node: &Arc<Node>,
    replication: &Arc<Replication>,
    origin: &Origin,
    reads: Vec<Read>,
    deadline: Instant,
) -> Vec<(std::ops::Range<usize>, Vec<u8>)> {
    // Replicas give no leases while a large value keeps them silent.
    let deadline = deadline + replication.peers.own().overtime();
    let mut edits = Vec::new();
    for read in reads {
        let partition = read.subject.partition;
        let is_sure = match read.term {
            Some(term) => replication.confirm_lease(partition, term, deadline).await,
            None => false,
        };
        if !is_sure {
            let request = (&read.request, read.operation);
            let reply = Box::pin(execute_again(node, origin, request, deadline)).await;
            edits.push((read.reply, reply.bytes));
        }
    }
    edits
}
