//! Delays the end of a drain until this node's consumers of the change feed have caught up. A new replica has no earlier
//! history, and the node that leaves may be the last one with it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_cluster::topology::{MemberState, Placement, Step, Topology};
use tokio::time::{Instant, sleep};

use crate::Replication;

/// A drain goes on after this time. A consumer that is still behind may then get a reset.
const WAIT_MAX: Duration = Duration::from_secs(30);
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// The time before which a consumer has all changes, if it has ever caught up.
pub type CaughtUp = Mutex<Option<Instant>>;

#[derive(Default)]
pub(crate) struct Consumers(Mutex<Vec<Weak<CaughtUp>>, { place::TABLE }>);

/// Returns whether a leaving node has only partitions left that are in the last step of their move.
fn is_ending_drain(topology: &Topology) -> bool {
    let is_ending = |placement: &Placement| {
        let step = placement.change.as_ref().map(|it| it.step);
        step == Some(Step::WriteBothReadNew)
    };
    topology.members.iter().any(|(id, member)| {
        let mut held = topology
            .placements
            .iter()
            .filter(|it| it.involves(*id))
            .peekable();
        member.state != MemberState::Normal && held.peek().is_some() && held.all(is_ending)
    })
}

impl Replication {
    /// Has drains wait for a consumer until it is dropped.
    pub fn add_consumer(&self, consumer: &Arc<CaughtUp>) {
        let mut all = self.consumers.0.lock();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(consumer));
    }

    /// If a drain is about to end, waits until the consumers have the changes so far.
    pub async fn wait_for_consumers(&self) {
        let (began, mut behind) = (Instant::now(), self.consumers.0.lock().clone());
        loop {
            behind.retain(|it| it.upgrade().is_some_and(|it| *it.lock() < Some(began)));
            if behind.is_empty() || !is_ending_drain(&self.routes().topology) {
                return;
            }
            if began.elapsed() > WAIT_MAX {
                let consumers = behind.len();
                tracing::warn!(
                    consumers,
                    "a drain no longer waits for watches or standbys that are behind"
                );
                // They must not delay each further epoch too.
                let is_behind = |one: &Weak<CaughtUp>| behind.iter().any(|it| it.ptr_eq(one));
                self.consumers.0.lock().retain(|it| !is_behind(it));
                return;
            }
            sleep(CHECK_EVERY).await;
        }
    }
}
