//! Partial resynchronization: brings a peer's replicas in sync from the leader's log, whatever the size of their data (R17).
//!
//! All partitions that a peer lacks take part in one attempt. Those that it does not finish get a full resynchronization.
//!
//! | module | its one job |
//! | --- | --- |
//! | `negotiate` | finds the last common positions |
//! | `replay` | produces the steps from there, which `linearizable/follow/resync.rs` applies |
//! | `wire` | the messages |

mod negotiate;
mod replay;
pub(crate) mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::transport::Link;
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_protocol::PartitionId;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::streams::outflow::Ended;
use crate::{Peer, Replication};
pub(crate) use negotiate::answer;
use replay::Replay;

/// Shortest time between two anchors of a partition. A failover reads that much of the log in vain.
const INDEX_EVERY: Duration = Duration::from_millis(20);
/// Number of batches of a replay for each one of the stream, which it has to catch up with.
const REPLAY_SHARE: u32 = 4;

/// What this node has sent as a leader to resynchronize replicas.
#[derive(Default)]
pub struct Counters {
    pub partial: AtomicU64,
    pub full: AtomicU64,
    pub bytes: AtomicU64,
    /// Bytes that compression has kept off the network.
    pub saved_bytes: AtomicU64,
    pub diverged_keys: AtomicU64,
}

/// Indexes the log as it grows, for as long as the process lives.
pub async fn index_log(replication: Arc<Replication>) {
    replication.joined().await;
    keep_indexed(&replication.engine).await;
}

async fn keep_indexed(engine: &Arc<Engine>) {
    let log = engine.log();
    let (mut indexed, mut due) = (log.appended(), Vec::from_iter(engine.store().ids()));
    let mut seen = indexed;
    loop {
        if !due.is_empty() {
            let engine = engine.clone();
            due = offload(move || engine.index_positions(due)).await;
        }
        // A locked partition can't wait for more writes: its last anchor may be in a segment that is removed before them.
        if due.is_empty() && !log.wait_for_growth(seen).await {
            return;
        }
        tokio::time::sleep(INDEX_EVERY).await;
        seen = log.appended();
        if seen != indexed && engine.log_bytes_since(indexed) >= engine.index_interval_bytes() {
            (indexed, due) = (seen, engine.store().ids().collect());
        }
    }
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Negotiating(oneshot::Receiver<Result<Box<Replay>, Ended>>),
    Replaying(Box<Replay>),
}

/// The partial resynchronizations of one log stream.
#[derive(Default)]
pub(crate) struct Resync {
    phase: Phase,
    /// Partitions of the current attempt, and their terms.
    active: BTreeMap<PartitionId, Term>,
    /// Partitions that need a full resynchronization in a term.
    failed: BTreeMap<PartitionId, Term>,
    /// Where the stream was at the replay's last batch, and how many it has had there.
    turns: (LogOffset, u32),
}

impl Resync {
    /// Begins an attempt if the peer lacks partitions, or takes up the result of its negotiation.
    pub fn poll(
        &mut self,
        replication: &Arc<Replication>,
        peer: &Arc<Peer>,
        link: &Arc<Link>,
    ) -> Result<(), Ended> {
        match &mut self.phase {
            Phase::Idle if !peer.lacks.is_empty() => self.begin(replication, peer, link),
            Phase::Negotiating(result) => match result.try_recv() {
                Ok(replay) => self.phase = Phase::Replaying(replay?),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Closed) => return Err(Ended::Link),
            },
            Phase::Idle | Phase::Replaying(_) => {}
        }
        Ok(())
    }

    fn begin(&mut self, replication: &Arc<Replication>, peer: &Arc<Peer>, link: &Arc<Link>) {
        for partition in peer.lacks.unsent() {
            let (term, leads) = replication.engine.store().voted_term(partition);
            // A question that overtakes the start of the term is declined, which would cause a full resynchronization.
            let has_start = peer.linearizable.acknowledged()
                >= replication.linearizable.leaders.started_at(partition);
            if leads && has_start && !self.has_failed(partition, term) {
                self.active.insert(partition, term);
            }
        }
        if self.active.is_empty() {
            return;
        }
        // The stream goes on meanwhile, since commits of other partitions may need it.
        let negotiation =
            negotiate::negotiate(replication.clone(), link.clone(), self.active.clone());
        let ((sender, result), peer) = (oneshot::channel(), peer.clone());
        tokio::spawn(async move {
            if sender.send(negotiation.await).is_ok() {
                peer.linearizable.notify();
            }
        });
        self.phase = Phase::Negotiating(result);
    }

    /// Returns whether a partition needs a full resynchronization.
    pub fn has_failed(&self, partition: PartitionId, term: Term) -> bool {
        self.failed.get(&partition) == Some(&term)
    }

    /// Notes that a partition has had its full resynchronization.
    pub fn forget(&mut self, partition: PartitionId) {
        self.failed.remove(&partition);
    }

    /// Returns the partitions of the current attempt, and their terms.
    pub fn active(&self) -> &BTreeMap<PartitionId, Term> {
        &self.active
    }

    /// Returns how far the stream may go.
    pub fn limit(&self) -> LogOffset {
        match &self.phase {
            Phase::Replaying(replay) => replay.next_chunk_at().unwrap_or(LogOffset::MAX),
            Phase::Idle | Phase::Negotiating(_) => LogOffset::MAX,
        }
    }

    /// Returns whether the next batch is the replay's, if the stream is at an offset and may go up to a limit.
    pub fn is_due(&self, stream: LogOffset, limit: LogOffset) -> bool {
        let yields = stream < limit && self.turns.0 == stream && self.turns.1 >= REPLAY_SHARE;
        matches!(&self.phase, Phase::Replaying(replay) if !yields && replay.is_ready(stream))
    }

    /// Appends the next steps to the head of a batch; `None` if there are none yet.
    pub async fn next_batch(
        &mut self,
        peer: &Peer,
        stream: LogOffset,
        mut body: Vec<u8>,
    ) -> Option<Vec<u8>> {
        let Phase::Replaying(mut replay) = std::mem::take(&mut self.phase) else {
            return None;
        };
        body.push(crate::wire::linearizable::STEPS);
        let head = body.len();
        let (finished, replay, body) =
            offload(move || (replay.advance(stream, &mut body), replay, body)).await;
        let mut ended = std::mem::replace(&mut self.active, replay.partitions());
        for partition in finished {
            ended.remove(&partition);
            peer.lacks.note_sent(partition);
        }
        ended.retain(|partition, _| !self.active.contains_key(partition));
        self.failed.extend(ended);
        if !self.active.is_empty() {
            self.phase = Phase::Replaying(replay);
        }
        self.turns = (
            stream,
            if self.turns.0 == stream {
                self.turns.1 + 1
            } else {
                1
            },
        );
        (body.len() > head).then_some(body)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use coterie_consensus::Position;
    use coterie_engine::{Engine, EngineOptions};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_locked_partition_is_indexed_later_without_further_writes() {
        let directory = tempfile::tempdir().unwrap();
        let (engine, _) = Engine::open(EngineOptions::for_tests(directory.path(), 3, 2)).unwrap();
        let engine = std::sync::Arc::new(engine);
        engine
            .log()
            .block_for_room(4096, std::time::Duration::from_secs(30));
        engine.begin_linearizable(false);
        let indexed = || {
            let mut guard = engine.store().lock(PartitionId(0));
            let (anchor, _) = guard.log_index().unwrap().find(Position::ZERO).unwrap();
            anchor.offset
        };
        let ((locked, is_locked), (unlock, is_unlocked)) = (mpsc::channel(), mpsc::channel());
        let shared = engine.clone();
        let holder = std::thread::spawn(move || {
            let _guard = shared.store().lock(PartitionId(0));
            locked.send(()).unwrap();
            is_unlocked.recv().unwrap()
        });
        is_locked.recv().unwrap();
        let mut indexing = std::pin::pin!(keep_indexed(&engine));
        // Virtual time stands still during a pass.
        let _ = tokio::time::timeout(INDEX_EVERY / 2, &mut indexing).await;
        unlock.send(()).unwrap();
        holder.join().unwrap();
        assert!(indexed() < engine.log().appended());
        let _ = tokio::time::timeout(2 * INDEX_EVERY, &mut indexing).await;
        assert_eq!(indexed(), engine.log().appended());
    }
}
