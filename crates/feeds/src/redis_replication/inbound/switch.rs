//! Decides whether `REPLICAOF NO ONE` may end inbound replication: only once each link has applied everything up to an offset
//! that its master has reported after the command came. The links go on meanwhile, so a refusal costs nothing.

use std::time::Duration;

use coterie_executor::feeds::inbound::{LinkState, lag_bytes};
use coterie_executor::node::Node;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::lookout::Sample;

/// Time that the links get to catch up.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(5);

/// How far the links of one round are known to be.
#[derive(Default)]
pub(super) struct Switch {
    /// For each link, the latest answer of its master up to whose offset all is committed here.
    reached: watch::Sender<Vec<Option<Sample>>>,
}

impl Switch {
    /// Sets the number of links.
    pub(super) fn begin(&self, links: usize) {
        self.reached.send_replace(vec![None; links]);
    }

    /// Notes that a link has all that its master did before an answer.
    pub(super) fn note_reached(&self, index: usize, sample: Sample) {
        self.reached.send_modify(|all| {
            if let Some(reached) = all.get_mut(index) {
                *reached = Some(sample);
            }
        });
    }

    /// Waits until all is here that the masters did before a moment, or returns the line of the refusal.
    pub(super) async fn catch_up(&self, node: &Node, asked: Instant) -> Result<(), String> {
        let is_behind = |it: &Option<Sample>| it.as_ref().is_none_or(|it| it.asked <= asked);
        let behind = |all: &[Option<Sample>]| all.iter().position(is_behind);
        let mut reached = self.reached.subscribe();
        let caught_up = reached.wait_for(|all| behind(all).is_none());
        drop(timeout_at(asked + CAUGHT_UP_WITHIN, caught_up).await);
        let all = self.reached.borrow().clone();
        if let Some(index) = behind(&all) {
            return Err(incomplete(&hindrance(node, index)));
        }
        // The offset of such a source stands still, whatever its own master acknowledges.
        let lost = all.into_iter().flatten().find_map(|it| it.lost_master);
        lost.map_or(Ok(()), |master| Err(cut_off(&master)))
    }
}

/// Returns the line that refuses a switch away from a replica that has lost its master.
fn cut_off(master: &str) -> String {
    format!(
        "ERR The source is a replica whose link to its master {master} is down, so writes may be missing here. Try \
         again once that link is up, or replicate from the master. If the master is gone, REPLICAOF NO ONE FORCE \
         keeps what the replica has"
    )
}

/// Describes why a link has not caught up.
fn hindrance(node: &Node, index: usize) -> String {
    let progress = node.inbound.progress.lock();
    let link = progress.links.get(index).cloned().unwrap_or_default();
    let address = &link.address;
    let state = match (link.state, lag_bytes(&link)) {
        (LinkState::Up, 0) => {
            format!(
                "{address} has not reported its offset; 'masteruser' needs the +info permission for that"
            )
        }
        (LinkState::Up, bytes) => format!("{bytes} bytes from {address} are not applied yet"),
        _ => format!("the link to {address} is down"),
    };
    match progress.last_error.as_str() {
        "" => state,
        error => format!("{state}; the last error was: {error}"),
    }
}

/// Returns the line that refuses a switch.
pub(super) fn incomplete(reason: &str) -> String {
    format!(
        "ERR Some of the source's data may be missing here ({reason}). Try again once INFO has \
         master_link_status:up and little lag, or use REPLICAOF NO ONE FORCE, which keeps the data if the full sync \
         has finished and deletes it otherwise"
    )
}
