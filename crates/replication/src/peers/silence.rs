//! Notices peers that fall silent, and requests that have waited too long.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::Replication;
use crate::peers::NodeSet;

/// How often it is looked at who has fallen silent, and who has waited too long.
pub(crate) const SILENCE_INTERVAL: Duration = Duration::from_millis(20);

/// A node that has not looked for so long may count as silent for others. They leave one out after three to four ticks of
/// 20 ms without an answer.
const STILL_AFTER: Duration = Duration::from_millis(50);

/// Notes when a peer falls silent, and as long as its log does not come here: then it may write while this node can't
/// hear of it. Notes too when it was this node that stood still. When a peer counts as gone, those who wait may have
/// enough without it. Ends the waiting of who has waited too long for replicas.
pub async fn watch_silence(replication: Arc<Replication>) {
    let mut live: HashMap<usize, bool> = HashMap::new();
    let mut connected: NodeSet = 0;
    let mut late: NodeSet = 0;
    let activity = replication.transport.activity();
    let mut timer = activity.ticks(SILENCE_INTERVAL);
    let mut looked_at = Instant::now();
    loop {
        // An eventually consistent replica has to notice its own pauses, in which others write without it.
        timer
            .tick_fast_if(replication.engine.store().has_eventual_databases())
            .await;
        activity.count_down();
        if looked_at.elapsed() > STILL_AFTER {
            replication.set_all_behind();
        }
        looked_at = Instant::now();
        let before = std::mem::replace(&mut connected, replication.peers.connected(NodeSet::MAX));
        let mut is_fewer = before & !connected != 0;
        for peer in replication.peers.all().iter().skip(1) {
            peer.look();
            peer.linearizable.replies.expire(looked_at);
            if peer.linearizable.replies.has_unconfirmed() {
                // Its stream has no timer to request delayed acknowledgements.
                peer.linearizable.notify();
            }
            let is_live = peer.is_live();
            let was_live = live.insert(peer.index, is_live) == Some(true);
            if !replication.is_late_leader(peer) {
                late &= !peer.bit();
            } else if late & peer.bit() == 0 {
                late |= peer.bit();
                replication.prepare_vote(peer);
            }
            // A peer that lives, but whose writes do not come here, may write with others.
            let is_missed = is_live && !replication.eventual.receivers.hears(peer.id);
            if was_live && !is_live || is_missed {
                replication.set_behind_with(peer);
                is_fewer |= !is_live;
            }
        }
        replication.peers.look();
        if is_fewer {
            replication.linearizable.look();
            replication.waiters.marks_moved();
        }
        // A long script may keep a worker from doing so.
        replication.engine.log().wake();
        replication.waiters.count_down();
        replication.waiters.expire(Instant::now());
    }
}

impl Replication {
    /// Has waits for other nodes check their deadlines. `watch_silence` does so more often, but its thread may be stalled.
    pub fn check_deadlines(&self) {
        if self.transport.activity().is_awake() {
            self.peers
                .all()
                .iter()
                .for_each(|it| it.end_untimed_waits());
            self.waiters.expire(Instant::now());
        }
    }
}
