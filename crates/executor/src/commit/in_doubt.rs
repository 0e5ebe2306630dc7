//! Answers a leader's own clients when their commit has not come in time.
//!
//! Their requests have no ids, which would cost each write a record of its reply. Instead, a former leader asks its successor where
//! its own term ends in the final history (R24). The replies to the changes before that stand, and the other requests are executed
//! again.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_consensus::NodeSet;
use coterie_protocol::{Frame, OwnedRequest, Request};
use coterie_replication::linearizable::term_ends::Fate;
use coterie_replication::{Condition, Replication};
use tokio::time::{Instant, sleep, timeout_at};

use crate::clients::outstanding::{IfDiscarded, Led, Outstanding};
use crate::cluster::time_limit::time_limit;
use crate::forward::linearizable::{
    ELECTED_WITHIN, LOOK_EVERY, REPLACED_WITHIN, execute_again, renew,
};
use crate::node::Node;
use crate::reply::{Edit, Reply, WRITE_UNKNOWN, error};
use crate::routing::leader::partition_of;
use crate::session::{Origin, multi};
use crate::spec::Flags;
use crate::{CommandError, table};

/// The decision about a held reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Stands,
    /// The request has had no effect.
    Void,
    /// The same, but a later one has, which it must not follow.
    Overtaken,
    Unknown,
}

/// Returns the corrections of the held replies.
pub(crate) async fn resolve(
    (node, replication): (&Arc<Node>, &Replication),
    origin: &Origin,
    outstanding: &mut Outstanding,
) -> Vec<Edit> {
    // Another node's request and a retry have ids, and their senders try again.
    let is_first = !origin.forwarded && origin.tries == 0;
    let verdicts = if is_first && outstanding.barrier.conditions().iter().all(is_usual) {
        origin.client.had_writes_in_doubt.store(true, Relaxed);
        let fates = fates(replication, &outstanding.led).await;
        let changes = outstanding.held.iter().map(|it| it.changes.clone());
        verdicts(&Vec::from_iter(outstanding.led.iter().zip(fates)), changes)
    } else {
        vec![Verdict::Unknown; outstanding.held.len()]
    };
    // The next leader may need their epoch to end.
    outstanding.release();
    let mut deadline = Instant::now() + time_limit(node, outstanding.record_bytes);
    let mut edits = Vec::new();
    for (held, verdict) in std::mem::take(&mut outstanding.held)
        .into_iter()
        .zip(verdicts)
    {
        let reply = match (verdict, held.if_discarded) {
            (Verdict::Stands, _) => continue,
            (Verdict::Unknown, _) | (_, IfDiscarded::LeaveOpen) => {
                error(origin.resp, WRITE_UNKNOWN)
            }
            (Verdict::Overtaken, _) | (_, IfDiscarded::Refuse) => refusal(origin),
            (Verdict::Void, IfDiscarded::Repeat(place)) => {
                let request = outstanding.requests.get(&place);
                let reply = repeat(node, origin, request, &mut deadline).await;
                reply.unwrap_or_else(|| refusal(origin))
            }
        };
        edits.extend(held.reply.map(|at| (at, reply)));
    }
    edits
}

fn refusal(origin: &Origin) -> Vec<u8> {
    error(origin.resp, &CommandError::NotLed.to_line())
}

/// Returns whether a condition asks for a commit and no more. A later leader vouches for no other.
fn is_usual(
    Condition {
        quorum, partitions, ..
    }: &Condition,
) -> bool {
    let majority = quorum.members.count_ones() / 2 + 1;
    !partitions.is_empty() && !quorum.terms.synced && u32::from(quorum.need) == majority
}

/// Waits for the fates of changes, as long as a forwarded request is retried.
async fn fates(replication: &Replication, all: &[Led]) -> Vec<Option<Fate>> {
    let (began, mut fates) = (Instant::now(), Vec::with_capacity(all.len()));
    let last = began + ELECTED_WITHIN;
    for led in all {
        fates.push(loop {
            let fate = replication.fate((led.partition, led.term, led.end));
            let fate = timeout_at(last, fate).await.ok().flatten();
            let limit = match expects_successor(replication, led) {
                true => last,
                false => began + REPLACED_WITHIN,
            };
            if fate.is_some() || Instant::now() >= limit {
                break fate;
            }
            sleep(LOOK_EVERY).await;
        });
    }
    fates
}

/// Returns whether the term of a change is over, and this node reaches the replicas that elect the next leader.
fn expects_successor(replication: &Replication, led: &Led) -> bool {
    let (leaders, routes) = (&replication.linearizable.leaders, replication.routes());
    let in_reach = replication.peers.in_reach(NodeSet::MAX);
    !(leaders.term(led.partition) == led.term && leaders.is_ready(led.partition))
        && routes.route(led.partition).sets().have_majority(in_reach)
}

/// Decides about replies, each of which is based on a range of the changes.
fn verdicts(
    all: &[(&Led, Option<Fate>)],
    replies: impl Iterator<Item = Range<usize>>,
) -> Vec<Verdict> {
    let has_effect = |(led, fate): &(&Led, _)| led.is_own && *fate != Some(Fate::Discarded);
    let is_lost = |(_, fate): &(_, Option<Fate>)| *fate == Some(Fate::Discarded);
    // A group keeps a pipeline's order across all keys, so the reads behind a discarded change are void, too.
    let first_lost = all
        .iter()
        .position(|it| it.0.term.is_grouped() && is_lost(it));
    let effects = Vec::from_iter(all.iter().enumerate().filter(|(_, it)| has_effect(it)));
    let decide = |range: Range<usize>| {
        let changes = &all[range.clone()];
        let lost = changes.iter().find(|it| is_lost(it));
        let is_void = lost.is_some() || first_lost.is_some_and(|first| first < range.start);
        let follows = |(index, (later, _)): &(usize, &(&Led, _))| {
            *index >= range.end
                && (first_lost.is_some()
                    || lost.is_some_and(|it| it.0.partition == later.partition))
        };
        if is_void && !changes.iter().any(has_effect) {
            match effects.iter().any(follows) {
                true => Verdict::Overtaken,
                false => Verdict::Void,
            }
        } else if changes.iter().all(|it| it.1 == Some(Fate::Committed)) {
            Verdict::Stands
        } else {
            Verdict::Unknown
        }
    };
    replies.map(decide).collect()
}

/// Executes a request again. `None` if that is not possible. Progress renews the deadline of the pipeline.
async fn repeat(
    node: &Arc<Node>,
    origin: &Origin,
    request: Request<'_>,
    deadline: &mut Instant,
) -> Option<Vec<u8>> {
    let (command, mut owned) = (table::find(request).ok()?, OwnedRequest::from(request));
    let spec = command.spec;
    // The others need the state of their session.
    let is_whole = partition_of(node, &owned).is_some() || spec.flags.contains(Flags::PUBSUB);
    if !is_whole || spec.flags.contains(Flags::TWO_PHASE) {
        return None;
    }
    // Nobody would notice that its client has left, so it must not wait for data.
    let blocks = spec.may_block(request);
    if blocks {
        owned = multi::transaction_request(command, owned);
    }
    let reply = execute_again(node, origin, (&owned, None), *deadline).await;
    if reply.is_final() {
        renew(node, deadline);
    }
    match reply.bytes.strip_prefix(b"*1\r\n").filter(|_| blocks) {
        // A null would pass for the end of its timeout.
        Some(element) => (Reply::new(element).value() != Frame::Null).then(|| element.into()),
        None => Some(reply.bytes),
    }
}

#[cfg(test)]
mod tests {
    use coterie_consensus::Term;
    use coterie_disk::wal::LogOffset;
    use coterie_protocol::{Incarnation, PartitionId};

    use super::Verdict::{Overtaken, Stands, Unknown, Void};
    use super::*;

    const KEPT: Option<Fate> = Some(Fate::Committed);
    const LOST: Option<Fate> = Some(Fate::Discarded);

    /// Decides about a reply for each change, which is given by its partition, whether it is a write, and its fate.
    fn decide(term: Term, changes: &[(u16, bool, Option<Fate>)]) -> Vec<Verdict> {
        let led = Vec::from_iter(changes.iter().map(|&(id, is_own, _)| Led {
            partition: PartitionId(id),
            term,
            end: LogOffset::ZERO,
            is_own,
        }));
        let all = Vec::from_iter(led.iter().zip(changes.iter().map(|it| it.2)));
        verdicts(&all, (0..all.len()).map(|at| at..at + 1))
    }

    #[test]
    fn a_group_repeats_the_reads_behind_a_discarded_write() {
        let pipeline = [(0, true, KEPT), (1, true, LOST), (2, false, KEPT)];
        let (grouped, sharded) = (
            Term::ZERO.next_grouped(Incarnation(1)),
            Term::ZERO.next(Incarnation(1)),
        );
        assert_eq!(decide(grouped, &pipeline), [Stands, Void, Void]);
        assert_eq!(decide(sharded, &pipeline), [Stands, Void, Stands]);
    }

    #[test]
    fn no_write_is_repeated_behind_one_that_may_have_taken_effect() {
        let (grouped, sharded) = (
            Term::ZERO.next_grouped(Incarnation(1)),
            Term::ZERO.next(Incarnation(1)),
        );
        let pipeline = [(0, true, LOST), (1, true, LOST), (1, true, None)];
        assert_eq!(decide(grouped, &pipeline), [Overtaken, Overtaken, Unknown]);
        assert_eq!(decide(sharded, &pipeline), [Void, Overtaken, Unknown]);
    }
}
