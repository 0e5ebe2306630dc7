//! Decides whether `REPLICAOF NO ONE` may end following: only once each link has applied everything up to an offset
//! that its master has told after the command came. The links go on meanwhile, so a refusal costs nothing.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::report::lag_bytes;
use crate::node::Node;
use crate::node::following::LinkState;

/// Time that the links get to catch up.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(5);

/// How far the links of one round are known to be.
#[derive(Default)]
pub(super) struct Switch {
    /// For each link, a moment up to which all that its master did is committed here.
    reached: watch::Sender<Vec<Option<Instant>>>,
}

impl Switch {
    /// Sets the number of links.
    pub(super) fn begin(&self, links: usize) {
        self.reached.send_replace(vec![None; links]);
    }

    /// Notes that a link has all that its master did up to a moment.
    pub(super) fn note_reached(&self, index: usize, moment: Instant) {
        self.reached.send_modify(|all| {
            if let Some(reached) = all.get_mut(index) {
                *reached = Some(moment);
            }
        });
    }

    /// Waits until all is here that the masters did before a moment, or returns the line of the refusal.
    pub(super) async fn catch_up(&self, node: &Node, asked: Instant) -> Result<(), String> {
        let behind = |all: &[Option<Instant>]| all.iter().position(|it| *it <= Some(asked));
        let mut reached = self.reached.subscribe();
        let caught_up = reached.wait_for(|all| behind(all).is_none());
        drop(timeout_at(asked + CAUGHT_UP_WITHIN, caught_up).await);
        let index = behind(&self.reached.borrow());
        index.map_or(Ok(()), |index| Err(incomplete(&hindrance(node, index))))
    }
}

/// Describes why a link has not caught up.
fn hindrance(node: &Node, index: usize) -> String {
    let progress = node.following.progress.lock();
    let link = progress.links.get(index).cloned().unwrap_or_default();
    let address = &link.address;
    let state = match (link.state, lag_bytes(&link)) {
        (LinkState::Up, 0) => {
            format!("{address} has not told its offset, for which 'masteruser' needs +info")
        }
        (LinkState::Up, bytes) => format!("{bytes} bytes of {address} are not applied yet"),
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
        "ERR Some of the source's data may be missing here ({reason}). Try again once INFO has master_link_status:up \
         and little lag, or use REPLICAOF NO ONE FORCE, which deletes a part of a copy and keeps a whole one as it is"
    )
}
