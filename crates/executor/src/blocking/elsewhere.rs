//! Clients whose blocking request another node executes. They have a place in that node's queues.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::CallError;
use coterie_protocol::{Epoch, Incarnation};
use coterie_replication::{Operation, Peer};
use coterie_store::ConsistencyMode;
use tokio::time::sleep;

use super::park::Parked;
use super::places::{AWAIT_MAX, UNTIL_TURN, as_parked};
use crate::call::size::request_bytes;
use crate::cluster::time_limit::{time_limit, tolerance};
use crate::forward::eventual::{RETRY_AFTER, TRIES_MAX};
use crate::forward::linearizable::{told_last, unanswered};
use crate::forward::time_limit::answer_within;
use crate::reply::{Refusal, Reply, Status, error};
use crate::routing::leader::partition_of;
use crate::routing::router::Way;
use crate::session::Session;
use crate::waiting::message::{Answer, Verb};
use crate::waiting::{Absence, ended, writes};
use crate::{CommandError, forward};

/// Time beyond [`AWAIT_MAX`] after which a node that has not answered is considered lost.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);

/// Pause before checking whether a node is connected again, or a partition has a leader.
pub(super) const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// Maximum number of times that a request is sent on while its partition gets another leader.
pub(super) const LEADER_TRIES_MAX: u8 = 250;

/// A place in another node's queues, given up on drop.
struct Place<'p> {
    parked: &'p Parked,
    peer: &'p Arc<Peer>,
    /// The leader, if the peer only passes requests on to it.
    beyond: Option<Incarnation>,
    epoch: Epoch,
    /// Number of the place; 0 for none.
    id: u64,
}

impl Place<'_> {
    /// Returns whether the request still goes to this peer, and to the same leader beyond it.
    fn is_right(&self) -> bool {
        let way = self.parked.way();
        matches!(way, Some(Ok(Way::Forward(_, at))) if Arc::ptr_eq(&at, self.peer))
            && leader_beyond(self.parked, self.peer) == self.beyond
    }

    /// Resolves once the answer to an `AWAIT` is no longer worth waiting for.
    async fn outdated(&self) {
        // The failure of a connection beyond the peer does not end the call.
        if self.beyond.is_some() {
            return sleep(AWAIT_MAX + ANSWER_MARGIN + tolerance(&self.parked.node)).await;
        }
        loop {
            self.parked.node.blocked.route_checks.due(None).await;
            if !self.is_right() {
                return;
            }
        }
    }

    fn call(
        &self,
        verb: Verb,
        operation: Option<&Operation>,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let Parked { node, origin, .. } = self.parked;
        let mut request = match verb {
            Verb::Try => verb.request(self.id, self.parked.request().request().iter()),
            Verb::Await if self.beyond.is_none() => verb.request(self.id, [UNTIL_TURN]),
            _ => verb.request(self.id, []),
        };
        if let Some(leader) = self.beyond {
            request = Verb::Pass.request(leader.0.into(), request.request().iter());
        }
        // Only requests that execute something can be too old.
        let sent_ms = if verb == Verb::Try { node.now_ms() } else { 0 };
        let session = Session::of(origin.clone());
        forward::send(
            self.peer,
            &session,
            self.epoch,
            sent_ms,
            &[],
            operation,
            request.request(),
        )
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.id != 0 {
            // The request is sent at once. The answer does not matter.
            drop(self.call(Verb::Leave, None));
        }
    }
}

/// Waits at another node. `None` if the request must be routed again.
pub async fn wait_there(parked: &Parked, peer: &Arc<Peer>, epoch: Epoch) -> Option<Vec<u8>> {
    let absence = Absence::of(&parked.node, parked.origin.clone(), parked.request());
    let mut place = Place {
        parked,
        peer,
        epoch,
        beyond: leader_beyond(parked, peer),
        id: 0,
    };
    loop {
        let timeout = match Box::pin(try_there(&mut place)).await {
            Tried::Over(reply) => return Some(reply),
            Tried::Lost => return None,
            Tried::Parked(timeout) => timeout,
        };
        parked.set_unqueued(false);
        let deadline = parked.deadline(timeout);
        let _counted = deadline.map(|_| parked.node.statistics.limited_waits.enter());
        loop {
            let answer = tokio::select! {
                biased;
                end = ended(&absence, deadline) => return Some(parked.reply_for(end).await),
                answer = place.call(Verb::Await, None) => answer.ok(),
                () = place.outdated() => None,
                () = peer.lost() => return None,
            };
            match answer.as_deref().and_then(Answer::read) {
                Some(Answer::Turn) => break,
                Some(Answer::Patience) if place.is_right() => {}
                // The node has forgotten the place, has failed, or no longer executes the request. It has done nothing.
                _ => {
                    sleep(RETRY_AFTER).await;
                    return None;
                }
            }
        }
        if let Some(refusal) = absence.refusal(&parked.node) {
            return Some(refusal);
        }
    }
}

/// Returns the leader that executes the request, if it is not the peer.
fn leader_beyond(parked: &Parked, peer: &Peer) -> Option<Incarnation> {
    let replication = parked.node.replication()?;
    let partition = partition_of(&parked.node, &parked.request())?;
    let is_linearizable =
        replication.mode_of(partition, parked.origin.database) == ConsistencyMode::Linearizable;
    (is_linearizable && !replication.is_leader(partition, peer))
        .then(|| replication.linearizable.leaders.term(partition).leader())
}

/// Result of sending the request to another node.
enum Tried {
    Over(Vec<u8>),
    /// There was no data. The client waits there, at most for this long.
    Parked(Option<Duration>),
    Lost,
}

async fn try_there(place: &mut Place<'_>) -> Tried {
    let parked = place.parked;
    let Parked { node, origin, .. } = parked;
    if !place.peer.is_connected() {
        // Nothing was sent. Soon another node executes the request, or this one is back.
        if parked.is_tired(TRIES_MAX) {
            let refusal = Reply::new(error(origin.resp, &CommandError::NotLed.to_line()));
            return Tried::Over(told_last(origin, parked.operation().as_ref(), refusal).bytes);
        }
        sleep(RECONNECT_PAUSE).await;
        return Tried::Lost;
    }
    let operation = parked.operation();
    let request = parked.request();
    let limit = time_limit(node, request_bytes(request.request()));
    let writes = writes(request.request());
    let is_repeatable = operation.is_some() || !writes;
    let called = place.call(Verb::Try, operation.as_ref());
    let answer = tokio::select! {
        biased;
        answer = answer_within(limit, place.peer, called) => answer.and_then(Result::ok),
        () = place.peer.lost(), if is_repeatable => None,
    };
    let is_unknown = |reply: &Bytes| is_repeatable && Status::of(reply) == Status::Unknown;
    let Some(reply) = answer.filter(|reply| !is_unknown(reply)) else {
        place.id = 0;
        // It may have been executed. The next leader knows it by its identity.
        if let Some(operation) = &operation {
            operation.give_up();
        }
        if is_repeatable && !parked.is_tired(LEADER_TRIES_MAX) {
            sleep(RETRY_AFTER).await;
            return Tried::Lost;
        }
        return Tried::Over(unanswered(origin, writes));
    };
    if let Some(Answer::Parked(id, timeout)) = Answer::read(&reply) {
        place.id = id;
        if let Some(waits) = as_parked(request.request(), &reply) {
            parked.set_request(waits);
        }
        parked.rest();
        parked.end_operation();
        return Tried::Parked(timeout);
    }
    place.id = 0;
    // A node that is cut off knows of no majority, but this one may.
    let is_passing = matches!(
        Status::of(&reply),
        Status::Refused(Refusal::WrongNode | Refusal::NoLeader)
    );
    if Answer::read(&reply) == Some(Answer::Gone)
        || is_passing && !parked.is_tired(LEADER_TRIES_MAX)
    {
        sleep(RETRY_AFTER).await;
        return Tried::Lost;
    }
    Tried::Over(told_last(origin, operation.as_ref(), Reply::new(reply.to_vec())).bytes)
}
