//! Time limits of requests that involve other nodes: `write-timeout-ms`, plus the time for sending the bytes that are
//! under way. Otherwise, no large value could reach another node in time. `failure-timeout-ms` and
//! `cluster-round-trip-ms` add to it, since a request has to outlast a failover.

use std::pin::pin;
use std::time::Duration;

use coterie_replication::Peer;
use tokio::time::{Instant, timeout_at};

/// Interval at which a reply is checked for being overdue, once its time limit has passed.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Returns whether a node's reply is overdue. Moves the deadline on while that node is held up by a long command.
pub(crate) fn is_overdue(peer: &Peer, deadline: &mut Instant) -> bool {
    *deadline = peer.postponed(*deadline);
    Instant::now() >= *deadline + peer.overtime()
}

/// Waits for the reply of another node until it [is overdue](is_overdue). `None` if none came.
pub(crate) async fn answer_within<T>(
    limit: Duration,
    peer: &Peer,
    answer: impl Future<Output = T>,
) -> Option<T> {
    let (mut answer, mut deadline) = (pin!(answer), Instant::now() + limit);
    if let Some(answer) = peer.before_next_look(&mut answer).await {
        return Some(answer);
    }
    let mut look_at = deadline;
    loop {
        if let Ok(answer) = timeout_at(look_at, &mut answer).await {
            return Some(answer);
        }
        // A reply that has begun to arrive is waited for, however long that takes.
        if is_overdue(peer, &mut deadline) && peer.arriving().is_zero() {
            return None;
        }
        look_at = Instant::now() + LOOK_EVERY;
    }
}
